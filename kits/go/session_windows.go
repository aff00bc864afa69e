package ottla

import "syscall"

// With a hidden console of its own, the broker gets no Ctrl-C, and cleans up after the tests have got one.
func ownSession() *syscall.SysProcAttr {
	const createNoWindow = 0x08000000
	return &syscall.SysProcAttr{CreationFlags: createNoWindow}
}

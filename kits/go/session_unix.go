//go:build unix

package ottla

import "syscall"

// In a session of its own, the broker cleans up after its parent's group is killed.
func ownSession() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }

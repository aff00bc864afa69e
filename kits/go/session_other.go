//go:build !unix && !windows

package ottla

import "syscall"

// There is no broker for these systems, but a package's other tests must still compile.
func ownSession() *syscall.SysProcAttr { return nil }

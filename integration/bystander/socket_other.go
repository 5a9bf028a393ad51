//go:build !linux

package bystander

import "syscall"

func shrinkBuffers(_, _ string, _ syscall.RawConn) error { return nil }

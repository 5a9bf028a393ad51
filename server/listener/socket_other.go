//go:build !linux

package listener

import "net"

// kernelSocketOf returns nil, because only Linux charges a process for its sockets.
func kernelSocketOf(net.Conn) kernelSocket { return nil }

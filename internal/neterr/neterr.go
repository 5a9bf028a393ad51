// Package neterr shortens network errors to one line and explains TLS failures.
package neterr

import (
	"errors"
	"net"
)

// Cause returns the operating system's part of a network error, or a *TLSError for a TLS failure. It returns other
// errors unchanged.
func Cause(err error) error {
	if e, ok := ofTLS(err); ok {
		return e
	}
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Err != nil {
		return op.Err
	}
	return err
}

package neterr

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"testing"
)

func TestCause(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for _, c := range []struct {
		err  error
		want string
	}{
		{fmt.Errorf("unable to dial: %w", refused), "connection refused"},
		{io.EOF, "EOF"},
		{tls.RecordHeaderError{Msg: "first record does not look like a TLS handshake"}, "the other side does not speak TLS"},
		{x509.HostnameError{Host: "b", Certificate: &x509.Certificate{DNSNames: []string{"a", "c"}}}, "the certificate is not for b, but for a, c"},
		{x509.HostnameError{Host: "b", Certificate: &x509.Certificate{}}, "the certificate is not for b, but for no host"},
		{&net.OpError{Op: "remote error", Err: errors.New("tls: unknown certificate authority")}, "the other side does not trust the certificate's CA"},
		{&net.OpError{Op: "remote error", Err: errors.New("tls: internal error")}, "the other side aborted TLS: internal error"},
	} {
		if got := Cause(c.err); got.Error() != c.want || Cause(got).Error() != c.want {
			t.Errorf("%v: %q, want %q", c.err, got, c.want)
		}
	}
}

// Detects a change in Go's texts for TLS alerts, which this package matches.
func TestAlertsAreGos(t *testing.T) {
	known := map[string]bool{}
	for code := range 256 {
		known[tls.AlertError(code).Error()] = true
	}
	for alert := range alerts {
		if !known["tls: "+alert] {
			t.Errorf("Go has no alert %q", alert)
		}
	}
}

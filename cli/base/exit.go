package base

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/server"
)

// Exit codes. They are part of the command line's contract: scripts branch on them.
const (
	ExitOK          = 0
	ExitFailed      = 1   // the command failed
	ExitUsage       = 2   // invalid flags, arguments or configuration
	ExitNotFound    = 3   // a named object, such as a topic or group, does not exist
	ExitExists      = 4   // the object to be created already exists
	ExitUnreachable = 5   // no broker answered in time
	ExitUnhealthy   = 6   // a check failed: health, cluster status --check, segment dump, txn find-hanging
	ExitRefused     = 7   // TLS or authentication failed, or permission was denied
	ExitInterrupted = 130 // stopped by a signal
)

// ExitCodeHelp lists the exit codes for the help and the manual page, one on each line.
const ExitCodeHelp = `   0    success
   1    failure
   2    invalid usage or configuration
   3    not found
   4    already exists
   5    no broker answered in time
   6    a check failed
   7    TLS or authentication failed, or permission was denied
   130  interrupted
`

// UsageError is a mistake in the command line or in the configuration.
type UsageError struct{ message string }

func (e UsageError) Error() string { return e.message }

// Usagef formats a UsageError. It wraps no cause, so the exit code is always ExitUsage.
func Usagef(format string, args ...any) error { return UsageError{fmt.Sprintf(format, args...)} }

// Errorf formats an error with the given exit code.
func Errorf(code int, format string, args ...any) error {
	return WithCode(code, fmt.Errorf(format, args...))
}

// codedError gives an error its exit code.
type codedError struct {
	code int
	err  error
}

func (e codedError) Error() string { return e.err.Error() }
func (e codedError) Unwrap() error { return e.err }

func WithCode(code int, err error) error { return codedError{code, err} }

func ExitCode(err error) int {
	var usage UsageError
	var setting *server.SettingError
	var files *server.FileLimitError
	var coded codedError
	var answer *api.Error
	switch {
	case err == nil:
		return ExitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, &usage), errors.As(err, &setting), errors.As(err, &files), errors.Is(err, operations.ErrInvalid):
		return ExitUsage
	case errors.Is(err, ErrInterrupted), errors.Is(err, context.Canceled):
		return ExitInterrupted
	case errors.Is(err, operations.ErrUnreachable):
		return ExitUnreachable
	case api.HasStatus(err, http.StatusUnauthorized), api.HasStatus(err, http.StatusForbidden):
		return ExitRefused
	case errors.As(err, &answer) && answer.Status == http.StatusNotFound && !answer.Plain:
		return ExitNotFound // A plain-text 404 may only mean that the broker does not know the route.
	case operations.NotFound(err):
		return ExitNotFound
	case errors.Is(err, kerr.TopicAlreadyExists):
		return ExitExists
	case operations.Refused(err):
		return ExitRefused
	case isUnreachable(err):
		return ExitUnreachable
	}
	return ExitFailed
}

// isUnreachable reports whether err means that no broker responded, rather than that a broker returned an error.
func isUnreachable(err error) bool {
	var dial *net.OpError
	var transport *api.TransportError
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ECONNREFUSED) || errors.As(err, &dial) ||
		errors.Is(err, kgo.ErrRecordTimeout) || errors.Is(err, kerr.RequestTimedOut) || errors.As(err, &transport)
}

var ErrInterrupted = errors.New("interrupted")

package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/operations"
	"github.com/balsa-broker/balsa/server"
)

// Exit codes. They are part of the command line's contract: scripts branch on them.
const (
	exitOK          = 0
	exitFailed      = 1   // the command failed
	exitUsage       = 2   // wrong flags or arguments, or a configuration that does not check
	exitNotFound    = 3   // a topic, partition, group or transactional id that is not there
	exitExists      = 4   // a topic that is already there
	exitUnreachable = 5   // no broker answered in time
	exitUnhealthy   = 6   // a check said no: health, cluster status --check, segment dump, txn find-hanging
	exitRefused     = 7   // encryption or login failed, or a right is missing
	exitInterrupted = 130 // stopped by a signal
)

const exitCodeHelp = `   0 done · 1 failed · 2 wrong usage or configuration · 3 not found
   4 already there · 5 no broker answered in time · 6 a check said no
   7 encryption or login failed, or a right is missing · 130 interrupted
`

// usageError is a mistake in the command line or in the configuration.
type usageError struct{ message string }

func (e usageError) Error() string { return e.message }

// usagef formats a usage error. The message keeps no cause, so the exit code is always that of wrong usage.
func usagef(format string, args ...any) error { return usageError{fmt.Sprintf(format, args...)} }

// errorf formats an error with the given exit code.
func errorf(code int, format string, args ...any) error {
	return withCode(code, fmt.Errorf(format, args...))
}

// codedError gives an error its exit code.
type codedError struct {
	code int
	err  error
}

func (e codedError) Error() string { return e.err.Error() }
func (e codedError) Unwrap() error { return e.err }

func withCode(code int, err error) error { return codedError{code, err} }

func exitCode(err error) int {
	var usage usageError
	var setting *server.SettingError
	var files *server.FileLimitError
	var coded codedError
	var answer *operations.HTTPError
	switch {
	case err == nil:
		return exitOK
	case errors.As(err, &coded):
		return coded.code
	case errors.As(err, &usage), errors.As(err, &setting), errors.As(err, &files), errors.Is(err, operations.ErrInvalid):
		return exitUsage
	case errors.Is(err, errInterrupted), errors.Is(err, context.Canceled):
		return exitInterrupted
	case errors.Is(err, operations.ErrUnreachable):
		return exitUnreachable
	case errors.As(err, &answer):
		return codeOfStatus(answer.Status)
	case operations.NotFound(err):
		return exitNotFound
	case errors.Is(err, kerr.TopicAlreadyExists):
		return exitExists
	case operations.Refused(err):
		return exitRefused
	case isUnreachable(err):
		return exitUnreachable
	}
	return exitFailed
}

// isUnreachable says whether an error means that no broker answered, as opposed to one that answered with an error.
func isUnreachable(err error) bool {
	var dial *net.OpError
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, syscall.ECONNREFUSED) || errors.As(err, &dial) ||
		errors.Is(err, kgo.ErrRecordTimeout) || errors.Is(err, kerr.RequestTimedOut)
}

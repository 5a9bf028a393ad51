package partition

import "errors"

// An append is stored, is not stored, or has an unknown outcome (safety rule 27). An error names a cause, and the same
// cause can strike before or after the entry has left the leader. Callers therefore ask NotStored, and never infer the
// outcome from the cause.

// NotStored reports whether the error of an append or a proposal guarantees that no replica can ever commit its entry.
// After any other error, the outcome is unknown. The guarantee does not cover earlier attempts with the same batch.
func NotStored(err error) bool {
	_, ok := errors.AsType[rejectedError](err)
	return ok
}

// rejectedError wraps the error of an entry that Raft has never received, or that the log has refused before it was
// sent to any follower.
type rejectedError struct{ cause error }

func (e rejectedError) Error() string { return e.cause.Error() }
func (e rejectedError) Unwrap() error { return e.cause }

// rejected makes NotStored true for an error. It returns nil for nil.
func rejected(cause error) error {
	if cause == nil {
		return nil
	}
	return rejectedError{cause}
}

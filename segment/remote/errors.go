package remote

import (
	"errors"
	"slices"
)

// Errors about a single object. They do not affect the store's health.
var (
	ErrNotFound  = errors.New("the object does not exist")
	ErrTruncated = errors.New("the object is shorter than expected")
	// ErrUnreadable means that the store refuses to serve this object, for example because it is archived.
	ErrUnreadable = errors.New("the object cannot be downloaded")
	ErrName       = errors.New("invalid object name")
	// ErrForeign refuses a change to an object of another cluster (safety rule T5).
	ErrForeign = errors.New("the object belongs to another cluster")
	// ErrLocked means that the object exists, and that the bucket does not allow replacing or deleting it yet.
	ErrLocked = errors.New("the object is locked by the bucket's retention policy")
)

// Errors about the whole store. A Client reports an error that wraps none of the others as ErrDown.
var (
	ErrDown      = errors.New("the object store is unavailable")
	ErrSlow      = errors.New("the object store is too slow")
	ErrFull      = errors.New("the object store is full")
	ErrRefused   = errors.New("the object store refuses access")
	ErrNoMarker  = errors.New("the cluster's marker is missing from the object store")
	ErrTakenOver = errors.New("another cluster has taken over this cluster's objects")
)

// ErrNotConfigured is the error for a request that needs an object store, on a broker that has none.
var ErrNotConfigured = errors.New("no object store is configured: set balsa.remote.url on every broker")

// Cause is the reason why a store does not work. Its values appear in the HTTP API and in metrics.
type Cause string

const (
	Down      Cause = "down"
	Slow      Cause = "slow"
	Full      Cause = "full"
	Refused   Cause = "refused"
	NoMarker  Cause = "no_marker"
	TakenOver Cause = "taken_over"
)

// Causes lists all causes, from the least to the most specific. causeErrors has their errors.
var (
	Causes      = []Cause{Down, Slow, Full, Refused, NoMarker, TakenOver}
	causeErrors = []error{ErrDown, ErrSlow, ErrFull, ErrRefused, ErrNoMarker, ErrTakenOver}
)

// CauseOf classifies an error of a Client. It returns "" if err is not a failure of the store.
func CauseOf(err error) Cause {
	for i, cause := range slices.Backward(Causes) {
		if errors.Is(err, causeErrors[i]) {
			return cause
		}
	}
	return ""
}

// AboutObject reports whether err is a valid response of a working store.
func AboutObject(err error) bool {
	return errors.Is(err, ErrNotFound) || errors.Is(err, ErrTruncated) || errors.Is(err, ErrUnreadable) ||
		errors.Is(err, ErrLocked)
}

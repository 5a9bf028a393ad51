// Package registry has the rules of the schema registry: identity, compatibility, deletion, modes and permissions. It
// does no I/O. A Session answers a request from one State, and collects the records that the request would append.
package registry

import (
	"context"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/schema/store"
)

// Session is one request of a client. It is not safe for concurrent use.
//
// An error of type *api.RegistryError is the answer to the request. Any other error means that there was no time to
// find the answer.
type Session struct {
	State *store.State
	// Guard checks the permissions of Client. If it is nil, everything is allowed.
	Guard  *auth.Guard
	Client auth.Identity
	// VHost owns the registry, and the topics whose permissions apply. Empty means the default virtual host.
	VHost string
	// Route names the request in the audit log.
	Route string
	// ReadOnly is the reason why the whole registry accepts no changes, or empty.
	ReadOnly string
	// NoRoom is the reason why a broker has no memory for additions, or nil.
	NoRoom error
	// Twins is needed only if Records will be stored.
	Twins *Twins

	// Records are the changes that the request makes. They must be stored together, and directly after State.
	Records []store.Record

	ctx                   context.Context
	limiter               *Limiter
	holdsSlot, holdsLarge bool
}

// Limiter bounds the memory of parsed schemas, by limiting the sessions that hold any.
type Limiter struct{ slots, large chan struct{} }

// NewLimiter returns a Limiter for one broker.
func NewLimiter() *Limiter {
	return &Limiter{slots: make(chan struct{}, 4), large: make(chan struct{}, 1)}
}

// Run calls f, which may use the session's methods until it returns.
func (s *Session) Run(ctx context.Context, l *Limiter, f func() error) (err error) {
	s.ctx, s.limiter = ctx, l
	defer func() {
		if s.holdsSlot {
			<-l.slots
		}
		if s.holdsLarge {
			<-l.large
		}
		if p := recover(); p != nil { // A bug in a library must not let a schema end the broker.
			err = InvalidSchema.Errorf("The schema cannot be processed: %.200v", p)
		}
	}()
	return f()
}

// admit waits until the session may parse a schema. A session that waits for the large slot gives up its small one, so
// that large schemas do not delay the others.
func (s *Session) admit(large bool) error {
	if s.holdsLarge || (s.holdsSlot && !large) {
		return s.ctx.Err()
	}
	slots := s.limiter.slots
	if s.holdsSlot {
		<-slots
		s.holdsSlot = false
	}
	if large {
		slots = s.limiter.large
	}
	select {
	case slots <- struct{}{}:
		s.holdsSlot, s.holdsLarge = !large, large
		return nil
	case <-s.ctx.Done():
		return s.ctx.Err()
	}
}

func (s *Session) write(records ...store.Record) { s.Records = append(s.Records, records...) }

// checkRoom refuses additions to a full registry.
func (s *Session) checkRoom() error {
	if s.State.Bytes >= store.MaxBytes {
		return NotPermitted.Errorf("The registry has reached its limit of %d MiB. Delete unused versions permanently.",
			store.MaxBytes>>20)
	}
	if s.NoRoom != nil {
		return NotPermitted.Errorf("The registry cannot grow: %v.", s.NoRoom)
	}
	return nil
}

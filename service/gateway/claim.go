package gateway

import (
	"errors"

	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// claim is the last user_id that a writer was allowed to use, with the versions on which that decision depends.
type claim struct {
	user     string
	rules    auth.Rules
	metadata uint64
}

// check refuses a user_id that the client may not use.
func (c *claim) check(s *Session, user []byte) error {
	guard, id := s.g.o.Guard, s.client.Identity
	now := claim{user: c.user, rules: guard.Rules(), metadata: guard.Metadata().Version}
	if *c == now && c.user == string(user) {
		return nil
	}
	now.user = string(user)

	hasLogin := s.client.Login != ""
	switch {
	case hasLogin && s.space.Name(now.user) != s.User():
		if !guard.HasTag(id, auth.ImpersonatorTag) {
			return wrongUser(now.user, s.space.Text(s.User()))
		}
	case !hasLogin && (now.user == "" || guard.MayCopy(id)): // A tool that mirrors topics keeps the users' names.
	case !guard.MayClaim(id, now.user):
		return wrongUser(now.user, s.client.Identity.LocalName())
	}
	*c = now
	return nil
}

// errWrongUser is the cause of every refusal of a user_id.
var errWrongUser = errors.New("user_id names another user")

// wrongUser has RabbitMQ's text.
func wrongUser(claimed, user string) error {
	err := refusal.Errorf(refusal.Invalid,
		"user_id property set to '%s' but authenticated user was '%s'", claimed, user)
	err.Cause = errWrongUser
	return err
}

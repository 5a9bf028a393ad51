package kafka

// DescribeUserScramCredentials (key 50, version 0) and AlterUserScramCredentials (key 51, version 0)
//
// Any broker can serve them. Deviation from Kafka: one request may change both mechanisms of a user.

import (
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol"
	"github.com/balsa-broker/balsa/service/auth"
)

func handleDescribeUserScramCredentials(s *Server, _ *requestContext, req *kmsg.DescribeUserSCRAMCredentialsRequest, resp *kmsg.DescribeUserSCRAMCredentialsResponse) {
	defer s.addSalts(resp)
	users := s.node.Image().Users
	if len(req.Users) == 0 && users != nil {
		for _, name := range slices.Sorted(users.ByName.Keys()) {
			resp.Results = append(resp.Results, describedUser(users, name))
		}
		return
	}
	name := func(u kmsg.DescribeUserSCRAMCredentialsRequestUser) string { return u.Name }
	twice := duplicates(req.Users, name)
	for _, u := range dedupe(req.Users, name) {
		r := describedUser(users, detach(u.Name))
		if twice[u.Name] {
			r.ErrorCode, r.CredentialInfos = protocol.DuplicateResource, nil
			r.ErrorMessage = new("Cannot describe SCRAM credentials for the same user twice in a single request: " + u.Name)
		}
		resp.Results = append(resp.Results, r)
	}
}

func describedUser(users *meta.Users, name string) kmsg.DescribeUserSCRAMCredentialsResponseResult {
	r := kmsg.NewDescribeUserSCRAMCredentialsResponseResult()
	r.User = name
	user := meta.User(nil)
	if users != nil {
		user = users.ByName.Get(name)
	}
	for _, mechanism := range slices.Sorted(maps.Keys(user)) {
		info := kmsg.NewDescribeUserSCRAMCredentialsResponseResultCredentialInfo()
		info.Mechanism, info.Iterations = mechanism, user[mechanism].Iterations
		r.CredentialInfos = append(r.CredentialInfos, info)
	}
	if user == nil {
		r.ErrorCode = protocol.ResourceNotFound
		r.ErrorMessage = new("Attempt to describe a user credential that does not exist: " + name)
	}
	return r
}

// handleAlterUserScramCredentials updates, in one step, all users whose changes are valid. The other users get errors.
func handleAlterUserScramCredentials(s *Server, r *requestContext, req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse) {
	defer s.guard.Postpone(r.identity)()
	s.alterSigningSecrets(r, req, resp)
	changes := userChanges(req)
	deletePlainOnly(s.node.Image().Users, changes)
	valid, errs := s.checkUserChanges(changes)
	err := s.changeUsers(r, valid, api.TagValue(&req.UnknownTags, api.KeepOldTag))
	for _, c := range dedupe(changes, func(c meta.UserChange) string { return c.Name }) {
		result := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		result.User = c.Name
		refused := errs[c.Name]
		if refused == nil {
			refused = err
		}
		result.ErrorCode, result.ErrorMessage = adminError(refused)
		resp.Results = append(resp.Results, result)
	}
}

// userChanges copies the changes out of a request. A salted password is enough to log in, so it is converted to SCRAM
// verification keys and erased from the request.
func userChanges(req *kmsg.AlterUserSCRAMCredentialsRequest) []meta.UserChange {
	var changes []meta.UserChange
	for _, d := range req.Deletions {
		changes = append(changes, meta.UserChange{Name: detach(d.Name), Mechanism: d.Mechanism})
	}
	for _, u := range req.Upsertions {
		c := auth.CredentialOfSalted(u.Mechanism, u.SaltedPassword, string(u.Salt), u.Iterations)
		clear(u.SaltedPassword)
		changes = append(changes, meta.UserChange{Name: detach(u.Name), Mechanism: u.Mechanism, Credential: &c})
	}
	return changes
}

// deletePlainOnly rewrites the deletion of a SCRAM credential for users who have a meta.PlainOnly credential, so that
// it deletes that credential. Kafka's clients cannot request this directly, because they refuse to send a mechanism
// that they do not know.
func deletePlainOnly(users *meta.Users, changes []meta.UserChange) {
	if users == nil {
		return
	}
	for i, c := range changes {
		_, plainOnly := users.ByName.Get(c.Name)[meta.PlainOnly]
		if plainOnly && c.Credential == nil && c.Check() == nil {
			changes[i].Mechanism = meta.PlainOnly
		}
	}
}

// checkUserChanges returns the changes that may be applied, and an error for each user who has an invalid change. None
// of that user's changes are applied.
func (s *Server) checkUserChanges(changes []meta.UserChange) (valid []meta.UserChange, errs map[string]error) {
	type credential struct {
		name      string
		mechanism int8
	}
	named := seen[credential]{}
	errs = map[string]error{}
	users := s.node.Image().Users
	for _, c := range changes {
		err := c.Check()
		switch {
		case err != nil:
		case named.again(credential{c.Name, c.Mechanism}):
			err = apiError(protocol.DuplicateResource, "A user credential cannot be altered twice in the same request")
		case c.Credential == nil && (users == nil || users.ByName.Get(c.Name)[c.Mechanism] == meta.Credential{}):
			err = apiError(protocol.ResourceNotFound, "Attempt to delete a user credential that does not exist")
		}
		if err != nil && errs[c.Name] == nil {
			errs[c.Name] = err
		}
	}
	return slices.DeleteFunc(slices.Clone(changes), func(c meta.UserChange) bool { return errs[c.Name] != nil }), errs
}

func (s *Server) changeUsers(r *requestContext, changes []meta.UserChange, keepOld []byte) error {
	if len(changes) == 0 {
		return nil
	}
	ctx, cancel := r.adminTimeout(0)
	defer cancel()
	if err := s.setOldPasswords(ctx, r, changes, keepOld); err != nil {
		return err
	}
	if err := s.node.CreateUsers(ctx, changes, r.identity.Operator); err != nil {
		return err
	}
	for _, c := range changes {
		done := "set"
		if c.Credential == nil {
			done = "removed"
		}
		s.guard.Changed(r.identity, "AlterUserScramCredentials", fmt.Sprintf("%s %s of user %s", done, auth.MechanismName(c.Mechanism), c.Name))
	}
	return nil
}

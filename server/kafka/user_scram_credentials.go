package kafka

// DescribeUserScramCredentials (key 50, version 0) and AlterUserScramCredentials (key 51, version 0)
//
// Any broker can serve them. Deviation from Kafka: one request may change both mechanisms of a user.

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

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
func handleAlterUserScramCredentials(
	s *Server, r *requestContext,
	req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse,
) error {
	ctx, cancel := r.adminTimeout(0)
	defer cancel()
	report := func(user string, err error) {
		result := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		result.User = user
		result.ErrorCode, result.ErrorMessage = adminError(err)
		resp.Results = append(resp.Results, result)
	}

	// The request can make several changes, which are permitted or refused together.
	admin := r.admin(req.Key(), false, nil).LoggedAs("AlterUserScramCredentials")
	return admin.OperateInTeam(ctx, func() ([]string, error) {
		defer s.guard.Postpone(r.identity)()
		alterSigningSecrets(ctx, admin, req, report)
		changes := userChanges(req)
		deletePlainOnly(s.node.Image().Users, changes)

		errs, _ := admin.ChangeCredentials(ctx, changes, rotationOf(req, changes))
		answered := seen[string]{}
		for i, c := range changes {
			if !answered.again(c.Name) {
				report(c.Name, errs[i])
			}
		}
		return nil, nil
	})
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

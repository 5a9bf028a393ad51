package kafka

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// AlterUserScramCredentials also sets and removes the secrets with which RocketMQ clients sign their requests. Such a
// change has the mechanism meta.SigningMechanism, and carries the secret in place of the salted password.

// alterSigningSecrets applies the changes of secrets, and removes them from the request.
func (s *Server) alterSigningSecrets(
	r *requestContext, req *kmsg.AlterUserSCRAMCredentialsRequest, resp *kmsg.AlterUserSCRAMCredentialsResponse,
) {
	report := func(user string, err error) {
		result := kmsg.NewAlterUserSCRAMCredentialsResponseResult()
		result.User = user
		result.ErrorCode, result.ErrorMessage = adminError(err)
		resp.Results = append(resp.Results, result)
	}
	req.Deletions = slices.DeleteFunc(req.Deletions, func(d kmsg.AlterUserSCRAMCredentialsRequestDeletion) bool {
		if d.Mechanism != meta.SigningMechanism {
			return false
		}
		report(d.Name, s.setSigningSecret(r, detach(d.Name), nil))
		return true
	})
	req.Upsertions = slices.DeleteFunc(req.Upsertions, func(u kmsg.AlterUserSCRAMCredentialsRequestUpsertion) bool {
		if u.Mechanism != meta.SigningMechanism {
			return false
		}
		err := meta.CheckSigningSecret(u.SaltedPassword)
		if err == nil {
			err = s.setSigningSecret(r, detach(u.Name), u.SaltedPassword)
		}
		clear(u.SaltedPassword)
		report(u.Name, err)
		return true
	})
}

// setSigningSecret removes the user's secret if the argument is empty.
func (s *Server) setSigningSecret(r *requestContext, user string, secret []byte) error {
	if err := meta.CheckUserName(user); err != nil {
		return err
	}
	if err := s.node.Image().NeedsLevel(meta.RocketMQLevel, "Secrets for RocketMQ clients"); err != nil {
		return err
	}
	ctx, cancel := r.adminTimeout(0)
	defer cancel()
	if err := s.node.SetParameters(ctx, meta.SigningParameter(user, secret)); err != nil {
		return err
	}
	done := "set"
	if len(secret) == 0 {
		done = "removed"
	}
	s.guard.Changed(r.identity, "AlterUserScramCredentials",
		fmt.Sprintf("%s the RocketMQ secret of user %s", done, user))
	return nil
}

package kafka

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/gateway"
)

// AlterUserScramCredentials also sets and removes the secrets with which RocketMQ clients sign their requests. Such a
// change has the mechanism meta.SigningMechanism, and carries the secret in place of the salted password.

// alterSigningSecrets applies the changes of secrets, and removes them from the request.
func alterSigningSecrets(
	ctx context.Context, admin *gateway.Admin, req *kmsg.AlterUserSCRAMCredentialsRequest,
	report func(user string, err error),
) {
	req.Deletions = slices.DeleteFunc(req.Deletions, func(d kmsg.AlterUserSCRAMCredentialsRequestDeletion) bool {
		if d.Mechanism != meta.SigningMechanism {
			return false
		}
		report(d.Name, admin.RemoveSigningSecret(ctx, detach(d.Name)))
		return true
	})
	req.Upsertions = slices.DeleteFunc(req.Upsertions, func(u kmsg.AlterUserSCRAMCredentialsRequestUpsertion) bool {
		if u.Mechanism != meta.SigningMechanism {
			return false
		}
		err := admin.SetSigningSecret(ctx, detach(u.Name), u.SaltedPassword)
		clear(u.SaltedPassword)
		report(u.Name, err)
		return true
	})
}

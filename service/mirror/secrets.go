package mirror

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// signingUsers returns the users that have a secret for RocketMQ clients.
func signingUsers(img *meta.Image) (names []string) {
	if img.Users == nil {
		return nil
	}
	return slices.DeleteFunc(sortedKeys(img.Users.ByName), func(u string) bool { return len(img.SigningSecret(u)) == 0 })
}

// secretGaps returns a notice for each user that has such a secret only in the source.
func secretGaps(img *meta.Image, source *api.MirrorDefinitions) (notices []api.MirrorNotice) {
	for _, user := range source.SigningUsers {
		if len(img.SigningSecret(user)) == 0 {
			notices = append(notices, api.MirrorNotice{
				Kind: api.NoticeSecret, Name: user,
				Reason: "the user's RocketMQ clients cannot connect until you set the same secret with `balsa user secret`",
			})
		}
	}
	return notices
}

package mirror

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// topicsWithEndpoints returns the sorted names of the topics and queues that have ZeroMQ endpoints.
func topicsWithEndpoints(img *meta.Image) (names []string) {
	for t := range img.Topics() {
		if t.Configs[config.ZeroMQEndpoints] != "" {
			names = append(names, t.Name)
		}
	}
	return names
}

// uncopied names the secrets and the ZeroMQ endpoints of a Balsa source that this cluster lacks. Only an operator can
// add them: a secret never leaves its cluster, and a source must not open ports here.
func uncopied(img *meta.Image, source *api.MirrorDefinitions, m *config.Mirror) (notices []api.MirrorNotice) {
	for _, user := range source.SigningUsers {
		if len(img.SigningSecret(user)) == 0 {
			notices = append(notices, api.MirrorNotice{
				Kind: api.NoticeSecret, Name: user,
				Reason: "the user's RocketMQ clients cannot connect until you set the same secret with " +
					"`balsa user secret`",
			})
		}
	}

	lacking := slices.DeleteFunc(slices.Clone(source.EndpointTopics), func(name string) bool {
		t := img.Topic(name)
		return !m.CopiesTopic(name) || (t != nil && t.Configs[config.ZeroMQEndpoints] != "")
	})
	if len(lacking) > 0 {
		notices = append(notices, api.MirrorNotice{
			Kind: api.NoticeSetting, Name: config.ZeroMQEndpoints,
			Reason: "only the source has ZeroMQ endpoints for " + someNames("topic", lacking) +
				". `balsa zeromq status` lists them there",
		})
	}
	return notices
}

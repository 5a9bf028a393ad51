package auth

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
)

func TestOnlyTheBrokersQueuesBelongToRocketMQInATeam(t *testing.T) {
	retention := map[string]string{"cleanup.policy": "delete"}
	queues := []struct {
		meta.Queue
		configs map[string]string
		foreign bool
	}{
		{Name: "%RETRY%group", Stream: true, foreign: true},
		{Name: "%DLQ%group", foreign: true},
		{Name: "%HALF%producers", BrokerOnly: true, foreign: true},
		{Name: "%RETRY%jobs"},
		{Name: "%DLQ%jobs"},
		{Name: "%HALF%declared"},
		{Name: "a%b", Stream: true, configs: retention},
	}
	img := meta.NewImage()
	img.VHosts = map[string]struct{}{"shop": {}}
	for i, q := range queues {
		q.VHost = "shop"
		id := meta.TopicID{byte(i + 1)}
		img = img.WithTopics(&meta.Topic{ID: id, Name: id.String(), Queue: &q.Queue, Configs: q.configs})
	}

	for _, q := range queues {
		res := OnQueue(kmsg.ACLOperationRead, "shop", q.Name).resolve(img)
		if got := res.isForeign(img); got != q.foreign {
			t.Errorf("%s is outside the grants for all queues: %v, want %v", q.Name, got, q.foreign)
		}
	}
}

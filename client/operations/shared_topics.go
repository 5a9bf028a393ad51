package operations

import (
	"cmp"
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file finds the shares that a deletion ends. They are optional in a preview, so errors are ignored: Apache Kafka
// and older brokers have no shares, and a user sees only those of the virtual hosts that it may describe.

// ShareText describes a share, as in "clicks from vhost web to vhost shop (as web-clicks)".
func ShareText(s api.Share) string {
	state := "not taken"
	if s.As != "" {
		state = "as " + humanize.Name(s.As)
	}
	return fmt.Sprintf("%s from vhost %s to vhost %s (%s)",
		humanize.Name(s.Topic), humanize.Name(s.Owner), humanize.Name(s.Taker), state)
}

// SharesOfVHost returns the shares that have a virtual host on either side.
func SharesOfVHost(ctx context.Context, c api.Client, vhost string) (shares []api.Share) {
	all, _ := c.Shares(ctx)
	for _, s := range all {
		if s.Owner == vhost || s.Taker == vhost {
			shares = append(shares, s)
		}
	}
	return shares
}

// SharesOfStream returns the offers of a stream.
func SharesOfStream(ctx context.Context, c api.Client, vhost, name string) []api.Share {
	return sharesByTopic(ctx, c)[meta.QueueName{VHost: vhost, Name: name}]
}

// SharesOfTopics returns the offers of topics, by the client's names for them. The argument queues is the result of
// QueuesOfTopics.
func SharesOfTopics(
	ctx context.Context, adm Client, queues map[string]*TopicQueue, topics ...string,
) map[string][]api.Share {
	offered := sharesByTopic(ctx, adm.API())
	if len(offered) == 0 {
		return nil
	}

	// A member, and a client that has entered a virtual host, name topics without the qualifier.
	user, _ := adm.API().WhoAmI(ctx)
	clientID, _ := adm.Kafka.OptValue(kgo.ClientID).(string)
	space := cmp.Or(user.Home, meta.QualifierOf(clientID))

	shares := map[string][]api.Share{}
	for _, topic := range topics {
		owner, name := meta.SplitQualified(meta.Qualify(space, topic))
		if q := queues[topic]; q != nil {
			owner, name = q.VHost, q.Name
		}
		shares[topic] = offered[meta.QueueName{VHost: owner, Name: name}]
	}
	return shares
}

func sharesByTopic(ctx context.Context, c api.Client) map[meta.QueueName][]api.Share {
	all, _ := c.Shares(ctx)
	shares := map[meta.QueueName][]api.Share{}
	for _, s := range all {
		key := meta.QueueName{VHost: s.Owner, Name: s.Topic}
		shares[key] = append(shares[key], s)
	}
	return shares
}

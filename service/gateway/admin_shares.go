package gateway

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// This file has the changes of shares. The owner's administrators offer a topic, those of the taker take it, and either
// side can end the share. The management API calls these methods from an Operation, which writes the audit line.

// ShareName names a share as its owner does.
type ShareName struct{ Owner, Topic, Taker string }

// findShare returns the share of a name and whether it is offered. Its topic is nil if the owner has no such topic.
func (g *Gateway) findShare(name ShareName) (meta.Share, bool) {
	img := g.o.Image()
	t := img.Queue(name.Owner, name.Topic)
	if t == nil || t.VHost() != name.Owner {
		return meta.Share{Taker: name.Taker}, false
	}
	return img.ShareOf(t, name.Taker)
}

func (n ShareName) String() string {
	return fmt.Sprintf("topic '%.300s' of vhost '%.300s' to vhost '%.300s'", n.Topic, n.Owner, n.Taker)
}

// errNoOffer does not say whether the topic exists, which is none of the taker's business.
func errNoOffer(name ShareName) error {
	return refusal.Errorf(refusal.NotFound, "there is no offer of %v", name)
}

// OfferTopic lets a team take a topic or stream. With a name in the argument as, it also does TakeTopic.
func (a *Admin) OfferTopic(ctx context.Context, name ShareName, as string) error {
	g := a.s.g
	permit := func() error {
		if err := a.In(name.Owner).permitTeamAdministrator(); err != nil || as == "" {
			return err
		}
		return a.In(name.Taker).permitTeamAdministrator()
	}

	var share meta.Share
	var changes []meta.Parameter
	return a.makeSingle(ctx, permit, single{
		validate: func() error {
			if share, _ = g.findShare(name); share.Topic == nil {
				return refusal.Errorf(refusal.NotFound, "vhost '%s' has no topic '%.300s'", name.Owner, name.Topic)
			}
			changes = share.Offer()
			if err := g.o.Image().CheckOffer(share); err != nil || as == "" {
				return err
			}

			share.Name = as
			changes = append(changes, share.Take()...)
			return g.o.Image().CheckTaking(share)
		},
		commit: func() error { return g.o.Cluster.SetParameters(ctx, changes...) },
	})
}

// TakeTopic gives an offered topic a name in the taker's virtual host.
func (a *Admin) TakeTopic(ctx context.Context, name ShareName, as string) error {
	g := a.s.g
	var share meta.Share
	return a.In(name.Taker).asAdministratorOf(ctx, name.Taker, single{
		validate: func() error {
			var offered bool
			if share, offered = g.findShare(name); !offered {
				return errNoOffer(name)
			}
			share.Name = as
			return g.o.Image().CheckTaking(share)
		},
		commit: func() error { return g.o.Cluster.SetParameters(ctx, share.Take()...) },
	})
}

// EndShare withdraws an offer, or gives it up. No record is deleted.
func (a *Admin) EndShare(ctx context.Context, name ShareName) error {
	g := a.s.g
	side := name.Owner
	if a.s.g.o.Guard.Permits(a.s.client.Identity, auth.OnVHost(kmsg.ACLOperationAlter, name.Taker)) {
		side = name.Taker
	}

	var share meta.Share
	return a.In(side).asAdministratorOf(ctx, side, single{
		validate: func() error {
			var offered bool
			if share, offered = g.findShare(name); !offered {
				return errNoOffer(name)
			}
			return nil
		},
		commit: func() error { return g.o.Cluster.SetParameters(ctx, share.End()...) },
	})
}

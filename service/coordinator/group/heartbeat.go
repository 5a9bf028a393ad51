package group

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Heartbeat (versions 0-4) extends a member's session and notifies it of a rebalance.
func (c *Coordinator) Heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) *kmsg.HeartbeatResponse {
	resp := kmsg.NewPtrHeartbeatResponse()
	resp.ErrorCode = code(c.heartbeat(ctx, req))
	return resp
}

func (c *Coordinator) heartbeat(ctx context.Context, req *kmsg.HeartbeatRequest) error {
	if PlainID(req.Group) == "" {
		return kerr.InvalidGroupID
	}
	s, err := c.lead(req.Group)
	if err != nil {
		if code(err) == kerr.CoordinatorLoadInProgress.Code {
			return nil // no member expires while the group is loading
		}
		return err
	}
	consumers := false
	err = s.withShared(ctx, req.Group, func(g *group) ([]Record, error) {
		if consumers = s.hasConsumers(g); consumers {
			return nil, nil
		}
		k := g.classic
		m, err := k.validate(req.MemberID, req.InstanceID)
		switch {
		case err != nil:
			return nil, err
		case req.Generation != k.generation:
			return nil, kerr.IllegalGeneration
		case k.phase == phaseEmpty:
			return nil, kerr.UnknownMemberID
		}
		m.deadline = time.Now().Add(m.session)
		if k.phase == phasePreparing {
			return nil, kerr.RebalanceInProgress
		}
		return nil, nil
	})
	if consumers {
		return s.decide(ctx, req.Group, func(g *group) error {
			if !s.hasConsumers(g) { // the group was downgraded meanwhile, so the member must rejoin
				return kerr.RebalanceInProgress
			}
			return s.heartbeatConsumers(g, req)
		})
	}
	return err
}

package gossip

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/datadir"
)

// NotifyMerge validates a peer's member list during a join.
func (g *Membership) NotifyMerge(peers []*memberlist.Node) error {
	for _, p := range peers {
		if p.State == memberlist.StateDead || p.State == memberlist.StateLeft {
			continue
		}
		if err := g.admit(p); err != nil {
			return err
		}
	}
	return nil
}

// NotifyAlive validates a member that gossip reports as alive. memberlist calls it with its lock held.
func (g *Membership) NotifyAlive(peer *memberlist.Node) error { return g.admit(peer) }

// admit rejects a member of another cluster, and a duplicate node ID.
func (g *Membership) admit(n *memberlist.Node) error {
	if n.Name == g.name {
		return nil
	}
	at := net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port)))
	m, err := decodeMember(decodeMeta(n.Meta))
	if err != nil {
		return fmt.Errorf("member %q at %s refused: %w", n.Name, at, err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	own := g.opt.Self
	if cid := g.tags[tagClusterID]; cid != "" && m.ClusterID != "" && cid != m.ClusterID {
		err = fmt.Errorf("%w: broker %d at %s belongs to cluster %s, this broker (%d at %s) to cluster %s",
			datadir.ErrWrongCluster, m.Node, at, m.ClusterID, own.Node, g.Addr, cid)
		if _, _, after := controller.RecoveredFrom(m.ClusterID, cid); after {
			err = fmt.Errorf("%w. That cluster went on without this broker after a recovery. To add it, use --join "+
				"%s; see `balsa cluster recover --help`", err, m.ClusterID)
		}
	} else if m.Node == own.Node && m.Incarnation != own.Incarnation {
		err = fmt.Errorf("node id %d is used twice: by the broker at %s (disk %x) and by this one at %s (disk %x)",
			m.Node, at, m.Incarnation, g.Addr, own.Incarnation)
	} else {
		for _, o := range g.members {
			if o.Alive && o.Node == m.Node && o.Incarnation != m.Incarnation && m.Node != own.Node {
				err = fmt.Errorf("node id %d is used twice: by the broker at %s (disk %x) and by the one at %s (disk %x)",
					m.Node, o.GossipAddr, o.Incarnation, at, m.Incarnation)
				break
			}
		}
	}
	if err != nil {
		g.refused = refusal{err: err, at: time.Now()}
		if time.Since(g.warned[err.Error()]) > time.Minute && len(g.warned) < 100 {
			g.warned[err.Error()] = time.Now()
			g.log.Error("Broker refused", "err", err)
		}
	}
	return err
}

// RefusedLately returns why a peer was refused in the last seconds, or nil.
func (g *Membership) RefusedLately() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.refused.at) < 10*time.Second {
		return g.refused.err
	}
	return nil
}

type refusal struct {
	err error
	at  time.Time
}

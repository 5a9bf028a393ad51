package link

// This file keeps a link from running on two brokers (rule K2 in docs/design/links.md). A broker first lists the link
// as held, and then makes sure that no other broker does. It may publish for as long as it keeps its metadata lease.

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/service/queue/refusal"
)

// peerTimeout bounds a call that every broker answers from memory.
const peerTimeout = 2 * time.Second

var (
	methodHolds   = calls.Method[api.LinkID, bool]{Kind: wire.KindLink, Name: "holds"}
	methodSettled = calls.Method[settledQuestion, bool]{Kind: wire.KindLink, Name: "settled"}
)

// candidates returns the brokers that may run links. Drained brokers do so only if there are no others.
func candidates(img *meta.Image) []int32 {
	var preferred, live []int32
	for id, b := range img.Brokers {
		if b.Fenced {
			continue
		}
		live = append(live, id)
		if !b.Drained && !b.Leaving {
			preferred = append(preferred, id)
		}
	}
	if len(preferred) > 0 {
		return preferred
	}
	return live
}

// brokerOf returns the broker of a link, or -1. Rendezvous hashing moves only the links of a broker that comes or goes.
func brokerOf(id api.LinkID, brokers []int32) int32 {
	name := []byte(id.VHost + "\x00" + id.Kind + "\x00" + id.Name + "\x00" + id.Upstream + "\x00" + id.UpstreamName)
	best, highest := int32(-1), uint64(0)
	for _, broker := range brokers {
		if score := xxhash.Sum64(binary.BigEndian.AppendUint32(name, uint32(broker))); score >= highest {
			best, highest = broker, score
		}
	}
	return best
}

// tenure returns a number that changes whenever other brokers may have stopped counting on this one, or 0 while they
// may not.
func (s *Service) tenure() uint64 {
	if self := s.node.Image().Brokers[s.node.Self()]; self == nil || self.Fenced {
		return 0
	}
	return s.node.Lease.Tenure()
}

// claim makes one attempt to become the only broker that runs a link. It returns the tenure for which that holds.
func (s *Service) claim(ctx context.Context, id api.LinkID) (uint64, error) {
	s.mu.Lock()
	s.holding[id] = true
	s.mu.Unlock()

	tenure, img := s.tenure(), s.node.Image()
	if tenure == 0 || brokerOf(id, candidates(img)) != s.node.Self() {
		return 0, errors.New("its broker is waiting for current metadata")
	}

	// Afterwards, a broker that is fenced in img knows that, or has lost its lease.
	if err := s.node.Lease.Everywhere(ctx); err != nil {
		return 0, err
	}

	// Any other broker must answer. One that is fenced is asked too, because it may have just returned.
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	isSelf := func(broker int32) bool { return broker == s.node.Self() }
	others := slices.DeleteFunc(slices.Collect(maps.Keys(img.Brokers)), isSelf)
	for _, o := range methodHolds.CallAll(ctx, s.node, others, id) {
		switch {
		case o.Err == nil && o.Result:
			return 0, fmt.Errorf("it is still stopping on broker %d", o.Node)
		case o.Err != nil && !img.Brokers[o.Node].Fenced:
			return 0, fmt.Errorf("it may still run on broker %d, which does not answer", o.Node)
		}
	}
	return tenure, nil
}

func (s *Service) holds(_ context.Context, id api.LinkID) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.holding[id], nil
}

// settledQuestion asks whether the links of a virtual host reflect a version of the metadata.
type settledQuestion struct {
	VHost   string
	Version uint64
}

func (s *Service) settled(_ context.Context, q settledQuestion) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for r := range s.stopping {
		if r.spec.id.VHost == q.VHost {
			return false, nil
		}
	}
	if s.wanted.Err() != nil {
		return len(s.runs) == 0, nil
	}
	return !s.started || s.followed >= q.Version, nil
}

// AwaitSettled waits until the links of a virtual host that the current metadata has ended or replaced have stopped.
func (s *Service) AwaitSettled(ctx context.Context, vhost string) error {
	ctx, cancel := context.WithTimeout(ctx, stopTime+unsubscribeTime+peerTimeout)
	defer cancel()
	q := settledQuestion{vhost, s.node.Image().Version}
	pause := retry.Backoff{Min: 2 * time.Millisecond, Max: 100 * time.Millisecond}

	for _, id := range slices.Sorted(maps.Keys(s.node.Image().Brokers)) {
		for {
			img := s.node.Image()
			if b := img.Brokers[id]; b == nil || b.Fenced || img.Feature(meta.FeatureBalsa) < meta.LinksLevel {
				break
			}
			attempt, cancel := context.WithTimeout(ctx, peerTimeout)
			done, _ := methodSettled.Call(attempt, s.node, id, q) // A failure is repeated.
			cancel()
			if done {
				break
			}
			if pause.Wait(ctx) != nil {
				return refusal.Errorf(refusal.Uncertain,
					"the change is stored, but links may still run on broker %d", id)
			}
		}
	}
	return nil
}

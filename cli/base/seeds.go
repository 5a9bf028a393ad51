package base

import (
	"context"
	"encoding/binary"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/client/operations"
)

const (
	// seedGracePeriod is how long probeSeeds waits for the other brokers after the first current response.
	seedGracePeriod = 100 * time.Millisecond
	// outdatedGracePeriod is how long it waits after a response from an outdated broker.
	outdatedGracePeriod = time.Second
	// avoidPeriod is how long a command relies on the report that a broker is outdated.
	avoidPeriod = time.Minute
)

// probeSeeds sends a request to all seed brokers in parallel. Seeds that have not responded within the grace period are
// removed from the client, because a frozen broker would delay every command. So are outdated seeds, unless there is no
// other. probeSeeds returns the report of a remaining seed, or the last error if no seed responds.
func probeSeeds(ctx context.Context, cl *kgo.Client, seeds []string) (report operations.Outdated, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		from   string
		report operations.Outdated
		err    error
	}
	all := cl.SeedBrokers()
	answers := make(chan answer, len(all))
	for i, b := range all {
		go func() {
			m, err := operations.BrokersRequest().RequestWith(ctx, b)
			a := answer{from: seeds[i], err: err}
			if err == nil {
				a.report = operations.OutdatedIn(m)
			}
			answers <- a
		}()
	}
	var best []string
	var enough <-chan time.Time
	for waiting := len(all); waiting > 0; waiting-- {
		select {
		case a := <-answers:
			switch {
			case a.err != nil:
				err = a.err
			case best != nil && a.report.Self == report.Self:
				best = append(best, a.from)
			case !a.report.Self:
				best, report, enough = []string{a.from}, a.report, time.After(seedGracePeriod)
			case best == nil:
				best, report, enough = []string{a.from}, a.report, time.After(outdatedGracePeriod)
			}
		case <-enough:
			waiting = 0
		}
	}
	switch len(best) {
	case 0:
		return report, err
	case len(all):
		return report, nil
	}
	return report, cl.UpdateSeedBrokers(best...)
}

// avoidedBrokers keeps questions about the cluster away from outdated brokers, which the Kafka client discovers and
// asks in turn. Other requests pass, because such a broker may have the only replica of a partition. It is immutable.
type avoidedBrokers struct {
	addresses []string
	until     time.Time
}

func avoid(brokers []kmsg.MetadataResponseBroker) *avoidedBrokers {
	a := &avoidedBrokers{until: time.Now().Add(avoidPeriod)}
	for _, b := range brokers {
		a.addresses = append(a.addresses, net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
	}
	return a
}

// refuses reports whether a request must not be sent to an address. The receiver may be nil.
//
//	size 4 | API key 2 | ...
func (a *avoidedBrokers) refuses(address string, request []byte) bool {
	if a == nil || len(request) < 6 || !slices.Contains(a.addresses, address) || time.Now().After(a.until) {
		return false
	}
	key := kmsg.Key(binary.BigEndian.Uint16(request[4:]))
	return key == kmsg.Metadata || key == kmsg.FindCoordinator || key == kmsg.DescribeCluster
}

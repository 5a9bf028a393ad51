package fetcher

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
)

const (
	// minLookupPause lets the partitions that fail at about the same time share one Metadata request.
	minLookupPause = 20 * time.Millisecond
	maxLookupPause = 5 * time.Second
	lookupTimeout  = 15 * time.Second
	// reportEvery limits how often the log repeats that a source cannot be reached.
	reportEvery = time.Minute
)

// source is the cluster that one mirror copies, as seen from this broker. It finds the leader of each stream, and gives
// the stream to the lanes for that leader.
type source struct {
	f        *Fetcher
	log      *slog.Logger
	ctx      context.Context
	cancel   context.CancelFunc
	mirror   Mirror // as of the creation of the source, so its rate and topics may be outdated
	throttle throttle
	changed  signal

	// Owned by the source's goroutine.
	clients int      // the number of clients that it has created
	listed  []string // the addresses of the source's brokers in its last Metadata response

	// Guarded by Fetcher.mu.
	unplaced map[*stream]struct{} // the streams whose leader must be looked up
	brokers  map[endpoint]*broker
	reported time.Time
}

// endpoint identifies a broker of the source.
type endpoint struct {
	address string
	byName  bool // the broker reports no topic IDs
}

func (f *Fetcher) newSource(m Mirror) *source {
	s := &source{
		f: f, log: f.log.With("mirror", m.Name), mirror: m,
		changed: newSignal(), unplaced: map[*stream]struct{}{}, brokers: map[endpoint]*broker{},
	}
	s.ctx, s.cancel = context.WithCancel(f.ctx)
	f.wg.Go(s.run)
	return s
}

func (s *source) run() {
	var client *kgo.Client
	closeClient := func() {
		if client != nil {
			client.Close()
			client = nil
		}
	}
	defer closeClient()
	for s.ctx.Err() == nil {
		due, wait := s.due()
		if len(due) == 0 {
			s.changed.wait(s.ctx, wait)
			continue
		}
		var err error
		if client == nil {
			client, err = s.newClient(s.nextSeeds()...)
		}
		if err == nil {
			err = s.lookUp(client, due)
		}
		if err != nil {
			closeClient() // the next client reads the credentials again
			s.fail(due, err)
		}
		_ = retry.Sleep(s.ctx, minLookupPause)
	}
}

// nextSeeds returns the options that choose the seed brokers of a new client. Every second client begins with the
// brokers that the source has last listed, because the configured ones may be down for good.
func (s *source) nextSeeds() []kgo.Opt {
	s.clients++
	if s.clients%2 == 1 || len(s.listed) == 0 {
		return nil
	}
	return []kgo.Opt{kgo.SeedBrokers(s.listed...)}
}

// due returns the unplaced streams whose pause is over. If there are none, wait is the time until there will be one.
func (s *source) due() (due []*stream, wait time.Duration) {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	now, wait := time.Now(), forever
	for st := range s.unplaced {
		if left := st.retryAt.Sub(now); left > 0 {
			wait = min(wait, left)
		} else {
			due = append(due, st)
		}
	}
	return due, wait
}

// fail makes unplaced streams wait after an error that concerns the whole source.
func (s *source) fail(streams []*stream, err error) {
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	s.report(err)
	for _, st := range streams {
		st.retry("cannot read the source's metadata: "+err.Error(), errors.Is(err, errOtherCluster))
	}
}

// report logs an error of a connection, unless one was logged recently. Fetcher.mu must be held.
func (s *source) report(err error) {
	if s.ctx.Err() == nil && time.Since(s.reported) >= reportEvery {
		s.reported = time.Now()
		s.log.Warn("A mirror cannot fetch from its source, and keeps trying", "error", err)
	}
}

// lookUp asks the source for the leaders of the streams, and places the streams there.
func (s *source) lookUp(client *kgo.Client, streams []*stream) error {
	req := kmsg.NewPtrMetadataRequest()
	topics := map[string]map[int32]*kmsg.MetadataResponseTopicPartition{}
	for _, st := range streams {
		if _, asked := topics[st.topic]; !asked {
			topics[st.topic] = map[int32]*kmsg.MetadataResponseTopicPartition{}
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &st.topic})
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, lookupTimeout)
	defer cancel()
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if err := s.checkCluster(resp); err != nil {
		return err
	}
	addresses := map[int32]string{}
	for _, b := range resp.Brokers {
		addresses[b.NodeID] = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
	}
	s.listed = slices.Collect(maps.Values(addresses))
	found := map[string]*kmsg.MetadataResponseTopic{}
	for i := range resp.Topics {
		t := &resp.Topics[i]
		if t.Topic == nil || topics[*t.Topic] == nil {
			continue
		}
		found[*t.Topic] = t
		for j := range t.Partitions {
			topics[*t.Topic][t.Partitions[j].Partition] = &t.Partitions[j]
		}
	}
	s.f.mu.Lock()
	defer s.f.mu.Unlock()
	for _, st := range streams {
		if !st.ended() {
			s.place(st, found[st.topic], topics[st.topic][st.partition], addresses)
		}
	}
	s.dropUnusedBrokers()
	return nil
}

// place gives a stream to the broker that leads its partition. t and p are nil if the source has not listed them.
// Fetcher.mu must be held.
func (s *source) place(st *stream, t *kmsg.MetadataResponseTopic, p *kmsg.MetadataResponseTopicPartition,
	addresses map[int32]string,
) {
	var noID [16]byte
	switch {
	case t == nil || t.ErrorCode == kerr.UnknownTopicOrPartition.Code:
		st.retry("the source does not have the topic", true)
	case t.ErrorCode != 0:
		st.retryAfter(t.ErrorCode)
	case st.sourceID != noID && t.TopicID != noID && t.TopicID != st.sourceID: // rule M3
		st.retry(fmt.Sprintf("the source's topic was deleted and created again: its ID is %s instead of %s",
			meta.TopicID(t.TopicID), meta.TopicID(st.sourceID)), true)
	case p == nil:
		st.retry("the source's topic does not have this partition", true)
	case addresses[p.Leader] == "":
		st.retry("the source's partition has no leader", false)
	default:
		to := endpoint{address: addresses[p.Leader], byName: t.TopicID == noID}
		if s.brokers[to] == nil {
			s.brokers[to] = s.newBroker(to)
		}
		st.fetchID, st.leaderEpoch, st.checked = t.TopicID, p.LeaderEpoch, false
		delete(s.unplaced, st)
		st.moveTo(s.brokers[to].live)
	}
}

// dropUnusedBrokers ends the lanes to addresses that the source no longer lists, once they have no streams. Fetcher.mu
// must be held.
func (s *source) dropUnusedBrokers() {
	for to, b := range s.brokers {
		if !slices.Contains(s.listed, to.address) && b.unused() {
			b.cancel()
			delete(s.brokers, to)
		}
	}
}

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/neterr"
)

// sourceTimeout bounds one request to the source.
const sourceTimeout = 15 * time.Second

// errWrongCluster is wrapped by the error for a broker that does not belong to the source (rule M3).
var errWrongCluster = errors.New("another cluster answers at the source's address")

// source is a client of a mirror's source. It sends each broker one request at a time, on one connection, and checks
// the cluster ID on every new connection. A source must not be used by two operations at once.
type source struct {
	*kgo.Client
	*connection
	id      string // the source's cluster ID
	balsa   bool   // the source is a Balsa cluster
	batches bool   // one OffsetFetch request can name several groups
	fileTip string // where the file of client properties belongs

	openedWith map[string]string // the settings of the mirror
	names      renaming          // the methods of a source accept and return local names

	listsACLs         bool // it supports DescribeAcls
	hasScopes         bool // it is known to have reached meta.ClosedLevel
	hidesCoordinators bool // its user may not describe __consumer_offsets
	hidden            hiddenMemory
	teamTopics        api.MirrorTeamTopics // the newest that were read

	brokers []int32 // from the last metadata
	any     int32   // the broker that answers requests for which any broker will do

	mu      sync.Mutex    // guards the maps
	opened  map[int32]int // the number of connections that were opened to each broker
	checked map[int32]int // the value of opened at the last check of the cluster ID
}

// connect opens a client for a mirror, which need not exist. If clusterID is empty, any cluster is accepted. The caller
// must close the source.
func (s *Service) connect(
	ctx context.Context, name string, settings map[string]string, clusterID string,
) (*source, error) {
	c, options, err := s.clientOptions(name, settings)
	if err != nil {
		return nil, err
	}
	src := &source{
		connection: c, id: clusterID, openedWith: settings, opened: map[int32]int{}, checked: map[int32]int{},
		fileTip: cmp.Or(fileOf(s.node.Config().MirrorDir(), name), name+".properties in balsa.mirror.dir"),
		names:   renamingOf(config.ResolveMirror(settings)),
	}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.OffsetFetch), 9) // later versions name topics by ID
	src.Client, err = kgo.NewClient(append(options,
		kgo.WithHooks(src), kgo.MaxVersions(versions), kgo.RequestTimeoutOverhead(sourceTimeout))...)
	if err != nil {
		return nil, err
	}
	if err := src.greet(ctx); err != nil {
		src.Close()
		return nil, src.explain(err)
	}
	return src, nil
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (s *source) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, _ error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.opened[b.NodeID]++
}

// greet finds the source's brokers, and learns what they support.
func (s *source) greet(ctx context.Context) error {
	// The client would hide the cause of a failure behind retries, so the bootstrap addresses are tried first.
	var resp kmsg.Response
	var err error
	seeds := s.SeedBrokers()
	for _, seed := range seeds {
		attempt, cancel := context.WithTimeout(ctx, max(sourceTimeout/time.Duration(len(seeds)), dialTimeout/2))
		resp, err = seed.Request(attempt, metadataRequest([]string{}))
		cancel()
		if err == nil {
			break
		}
	}
	if err != nil {
		return err
	}
	metadata := resp.(*kmsg.MetadataResponse)
	if s.id == "" && metadata.ClusterID != nil {
		s.id = *metadata.ClusterID
	}
	if err := s.follow(metadata); err != nil {
		return err
	}
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "balsa", "mirror"
	if resp, err = s.askAny(ctx, req); err != nil {
		return err
	}
	return s.learnVersions(resp.(*kmsg.ApiVersionsResponse))
}

func (s *source) learnVersions(resp *kmsg.ApiVersionsResponse) error {
	newest := map[kmsg.Key]int16{}
	for _, k := range resp.ApiKeys {
		newest[kmsg.Key(k.ApiKey)] = k.MaxVersion
	}
	if newest[kmsg.Fetch] < 9 || newest[kmsg.OffsetForLeaderEpoch] < 2 {
		return errors.New("the source is older than Kafka 2.1, so a truncation of its logs could not be detected")
	}
	_, s.listsACLs = newest[kmsg.DescribeACLs]
	s.batches = newest[kmsg.OffsetFetch] >= 8
	for _, f := range resp.SupportedFeatures {
		s.balsa = s.balsa || f.Name == meta.FeatureBalsa
	}
	return nil
}

// metadataRequest asks for the named topics, or for all topics if names is nil. It never creates a topic.
func metadataRequest(names []string) *kmsg.MetadataRequest {
	req := kmsg.NewPtrMetadataRequest()
	req.AllowAutoTopicCreation = false
	if names != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	}
	for i := range names {
		req.Topics[i].Topic = &names[i]
	}
	return req
}

// checkID enforces rule M3 for one response.
func (s *source) checkID(resp *kmsg.MetadataResponse) error {
	switch {
	case resp.ClusterID == nil || *resp.ClusterID == "":
		return errors.New("the source does not report a cluster ID")
	case *resp.ClusterID != s.id:
		return fmt.Errorf("%w: its ID is %.100q, but the mirror copies %q", errWrongCluster, *resp.ClusterID, s.id)
	}
	return nil
}

// follow takes the list of brokers from a response.
func (s *source) follow(resp *kmsg.MetadataResponse) error {
	if err := s.checkID(resp); err != nil {
		return err
	}
	if len(resp.Brokers) == 0 {
		return errors.New("the source lists no brokers")
	}
	s.brokers = nil
	for _, b := range resp.Brokers {
		s.brokers = append(s.brokers, b.NodeID)
	}
	if !slices.Contains(s.brokers, s.any) {
		s.any = s.brokers[0]
	}
	return nil
}

// ask sends a request to one broker. If the response came over a new connection, it is returned only after that
// connection has reported the source's cluster ID.
func (s *source) ask(ctx context.Context, broker int32, req kmsg.Request) (kmsg.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, sourceTimeout)
	defer cancel()
	b := s.Broker(int(broker))
	resp, err := b.Request(ctx, req)
	if err != nil {
		return nil, s.atBroker(broker, err)
	}
	opened, checked := s.connections(broker)
	if opened == checked {
		return resp, nil
	}
	metadata, err := b.Request(ctx, metadataRequest([]string{}))
	if err == nil {
		err = s.checkID(metadata.(*kmsg.MetadataResponse))
	}
	if now, _ := s.connections(broker); err == nil && now != opened {
		err = errors.New("the connection was closed")
	}
	if err != nil {
		return nil, s.atBroker(broker, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.checked[broker] = opened
	return resp, nil
}

func (s *source) connections(broker int32) (opened, checked int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opened[broker], s.checked[broker]
}

func (s *source) atBroker(broker int32, err error) error {
	return fmt.Errorf("broker %d of the source: %w", broker, err)
}

// askAny sends a request to the broker that answered last, and to the others if that fails.
func (s *source) askAny(ctx context.Context, req kmsg.Request) (resp kmsg.Response, err error) {
	first := slices.Index(s.brokers, s.any)
	for i := range s.brokers {
		s.any = s.brokers[(first+i)%len(s.brokers)]
		if resp, err = s.ask(ctx, s.any, req); err == nil || ctx.Err() != nil || errors.Is(err, errWrongCluster) {
			break
		}
	}
	return resp, err
}

// eachBroker calls f concurrently for some brokers. It returns the error of the first broker that has one.
func eachBroker(brokers []int32, f func(broker int32) error) error {
	errs := make([]error, len(brokers))
	var calls sync.WaitGroup
	for i, broker := range brokers {
		calls.Go(func() { errs[i] = f(broker) })
	}
	calls.Wait()
	return cmp.Or(errs...)
}

// api returns a client for the HTTP API of a Balsa source.
func (s *source) api() api.Client { return api.Tunnel(s.askAny).Client() }

// explain adds the source's address and a likely remedy to an error of the connection.
func (s *source) explain(err error) error {
	advice := ""
	_, network := errors.AsType[*net.OpError](err)
	handshake, certificate := errors.AsType[*neterr.TLSError](neterr.Cause(err))
	_, closedAtOnce := errors.AsType[*kgo.ErrFirstReadEOF](err)
	switch {
	case errors.Is(err, errWrongCluster):
		advice = "Correct the address, or take over with `balsa mirror failover` if the source was destroyed"
	case errors.Is(err, kerr.SaslAuthenticationFailed), errors.Is(err, kerr.UnsupportedSaslMechanism):
		advice = "Check the credentials and sasl.mechanism in " + s.fileTip + ". The source's log may name the cause"
	case certificate && (handshake.Fault == neterr.CertificateWanted || handshake.Fault == neterr.CertificateRefused):
		advice = "Set a client certificate that the source trusts with ssl.keystore.location in " + s.fileTip
	case certificate:
		advice = "Check the source's CA in ssl.truststore.location and security.protocol in " + s.fileTip
	case closedAtOnce, errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF),
		errors.Is(err, kerr.IllegalSaslState):
		advice = "If the source needs TLS or authentication, write its client properties into " + s.fileTip +
			" on every broker"
	case network, errors.Is(err, context.DeadlineExceeded):
		advice = "Every broker of this cluster must reach the addresses that the source advertises"
	default:
		return fmt.Errorf("source %s: %w", strings.Join(s.addresses, ","), err)
	}
	return fmt.Errorf("source %s: %w. %s", strings.Join(s.addresses, ","), err, advice)
}

// partitionName is a partition in the notation of Kafka's tools.
func partitionName(topic string, partition int32) string {
	return topic + "-" + strconv.Itoa(int(partition))
}

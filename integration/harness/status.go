package harness

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Replica is a broker's report on one of its replicas.
type Replica struct {
	Topic         string `json:"topic"`
	Partition     int32  `json:"partition"`
	State         string `json:"state"`
	Sleeping      bool   `json:"sleeping"`
	LogStart      int64  `json:"log_start"`
	HighWatermark int64  `json:"high_watermark"`
	LastIndex     uint64 `json:"last_index"`
	Error         string `json:"error"`

	Voters   []string `json:"voters"`
	Learners []string `json:"learners"`
}

// Status is a broker's report on itself.
type Status struct {
	MetadataVersion uint64    `json:"metadata_version"`
	Local           []Replica `json:"local_replicas"`
}

// WaitMetadata finds the newest metadata version among the running brokers, and waits until all of them have that
// version.
func (c *Cluster) WaitMetadata(ctx context.Context) error {
	var newest uint64
	for pass := range 2 {
		for _, n := range c.Nodes {
			err := Until(ctx, 20*time.Millisecond, fmt.Sprintf("broker %d has the newest metadata", n.ID), func() error {
				if !n.Running() {
					return nil
				}
				s, err := n.status(ctx, "local=false&partitions=false")
				if pass == 0 {
					newest = max(newest, s.MetadataVersion)
				} else if err == nil && s.MetadataVersion < newest {
					err = fmt.Errorf("it has version %d of %d", s.MetadataVersion, newest)
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Status requests the broker's status from its HTTP port.
func (n *Node) Status(ctx context.Context) (Status, error) { return n.TopicStatus(ctx, "") }

// TopicStatus is like Status, but omits the replicas of other topics. An empty name selects all topics.
func (n *Node) TopicStatus(ctx context.Context, topic string) (Status, error) {
	s, err := n.status(ctx, "partitions=false&topic="+topic)
	// Older brokers ignore the parameter.
	s.Local = slices.DeleteFunc(s.Local, func(r Replica) bool { return topic != "" && r.Topic != topic })
	return s, err
}

func (n *Node) status(ctx context.Context, query string) (Status, error) {
	var s Status
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr+"/v1/cluster?"+query, nil)
	if err != nil {
		return s, err
	}
	resp, err := n.c.httpClient().Do(req)
	if err != nil {
		return s, err
	}
	defer resp.Body.Close()
	err = json.NewDecoder(io.LimitReader(resp.Body, 64<<20)).Decode(&s)
	return s, err
}

// Replicas requests the broker's replicas from its HTTP port.
func (n *Node) Replicas(ctx context.Context) ([]Replica, error) {
	s, err := n.Status(ctx)
	return s.Local, err
}

// WaitCaughtUp waits until every broker is a voter in each partition of a topic, and has all records and metadata that any
// broker had committed when the call began. It asks each broker, because the in-sync set can be stale after a failure.
func (c *Cluster) WaitCaughtUp(ctx context.Context, topic string, partitions int32) error {
	marks := map[int32]int64{}
	var version uint64
	for _, n := range c.Nodes {
		s, err := n.TopicStatus(ctx, topic)
		if err != nil {
			continue
		}
		version = max(version, s.MetadataVersion)
		for _, r := range s.Local {
			if r.Topic == topic {
				marks[r.Partition] = max(marks[r.Partition], r.HighWatermark)
			}
		}
	}
	var ended error
	err := Until(ctx, 50*time.Millisecond, "wait for "+topic+" to catch up", func() error {
		state := ""
		for _, n := range c.Nodes {
			if !n.Running() {
				ended = fmt.Errorf("%s cannot catch up: broker %d exited: %s", topic, n.ID, n.Tail(1000))
				return nil
			}
			s, err := n.TopicStatus(ctx, topic)
			if err != nil {
				state = err.Error()
				break
			}
			if s.MetadataVersion < version {
				state = fmt.Sprintf("broker %d has metadata %d of %d", n.ID, s.MetadataVersion, version)
			}
			healthy := 0
			for _, r := range s.Local {
				if r.Topic != topic {
					continue
				}
				if r.Error != "" || r.HighWatermark < marks[r.Partition] || len(r.Voters) != len(c.Nodes) || len(r.Learners) > 0 {
					state = fmt.Sprintf("broker %d, partition %d: %s, high watermark %d of %d, %d voters, %d learners, %s",
						n.ID, r.Partition, r.State, r.HighWatermark, marks[r.Partition], len(r.Voters), len(r.Learners), r.Error)
					continue
				}
				healthy++
			}
			if healthy != int(partitions) && state == "" {
				state = fmt.Sprintf("broker %d has %d of %d replicas", n.ID, healthy, partitions)
			}
		}
		if state != "" {
			return errors.New(state)
		}
		return nil
	})
	return errors.Join(err, ended)
}

// WaitReplicated waits until all brokers have the same high watermark for each partition of a topic. The in-sync set
// does not guarantee that, because a replica may lag for replica.lag.time.max.ms.
func (c *Cluster) WaitReplicated(ctx context.Context, topic string, partitions int32) error {
	return Until(ctx, 50*time.Millisecond, "wait for "+topic+" to be replicated", func() error {
		marks := map[int32]map[int64]int{}
		for _, n := range c.Nodes {
			rs, err := n.Replicas(ctx)
			if err != nil {
				return err
			}
			for _, r := range rs {
				if r.Topic == topic {
					if marks[r.Partition] == nil {
						marks[r.Partition] = map[int64]int{}
					}
					marks[r.Partition][r.HighWatermark]++
				}
			}
		}
		equal := len(marks) == int(partitions)
		for _, m := range marks {
			for _, count := range m {
				equal = equal && count == len(c.Nodes)
			}
		}
		if !equal {
			return fmt.Errorf("brokers by partition and high watermark: %v", marks)
		}
		return nil
	})
}

// Metrics scrapes the broker's metrics. The keys are the names and labels as written in Prometheus's text format.
func (n *Node) Metrics(ctx context.Context) (map[string]float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTPAddr+"/metrics", nil)
	if err != nil {
		return nil, err
	}
	// The timeout is long because a broker with thousands of partitions returns tens of thousands of samples.
	resp, err := (&http.Client{Timeout: 30 * time.Second}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("metrics of broker %d: %s", n.ID, resp.Status)
	}
	out := map[string]float64{}
	for s := bufio.NewScanner(io.LimitReader(resp.Body, 64<<20)); s.Scan(); {
		name, value, ok := cutLast(s.Text(), " ")
		if !ok || strings.HasPrefix(name, "#") {
			continue
		}
		if out[name], err = strconv.ParseFloat(value, 64); err != nil {
			return nil, fmt.Errorf("metrics of broker %d: %w", n.ID, err)
		}
	}
	return out, nil
}

func cutLast(s, sep string) (before, after string, found bool) {
	if before, after, ok := strings.CutLast(s, sep); ok {
		return before, after, true
	}
	return s, "", false
}

// Requests returns two sets of counters, summed over the running brokers since they started: requests by API name, and
// errors in responses by Kafka error name.
func (c *Cluster) Requests(ctx context.Context) (apis, errs map[string]int64, err error) {
	apis, errs = map[string]int64{}, map[string]int64{}
	for _, n := range c.Nodes {
		if !n.Running() {
			continue
		}
		m, err := n.Metrics(ctx)
		if err != nil {
			return nil, nil, err
		}
		for name, v := range m {
			if api, ok := strings.CutPrefix(name, `balsa_kafka_requests_total{api="`); ok {
				apis[strings.TrimSuffix(api, `"}`)] += int64(v)
			}
			if e, ok := strings.CutPrefix(name, `balsa_kafka_errors_total{error="`); ok {
				errs[strings.TrimSuffix(e, `"}`)] += int64(v)
			}
		}
	}
	return apis, errs, nil
}

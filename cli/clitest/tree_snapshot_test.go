package clitest

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.etcd.io/bbolt"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/service/auth"
)

// snapshot maps each object that a command could change to its state. A missing key means that something was removed.
type snapshot map[string]string

// difference lists the objects that differ, or returns "".
func (s snapshot) difference(after snapshot) string {
	var lines []string
	for object, state := range s {
		if after[object] != state {
			lines = append(lines, "- "+object+": "+state)
		}
	}
	for object, state := range after {
		if s[object] != state {
			lines = append(lines, "+ "+object+": "+state)
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

func (w *treeWorld) snapshot() (s snapshot) {
	testkit.UntilOK(w.t, "a snapshot is complete", func() (err error) {
		s = snapshot{}
		for i, brokers := range w.clusters {
			if len(brokers) > 0 {
				reader := clusterReader{treeWorld: w, into: s, number: i + 1, brokers: brokers}
				err = errors.Join(err, reader.read())
			}
		}
		for _, dir := range w.watched {
			err = errors.Join(err, filepath.WalkDir(dir, s.addFile))
		}
		return err
	})
	return s
}

func (s snapshot) addFile(path string, entry fs.DirEntry, err error) error {
	if err != nil || !entry.Type().IsRegular() {
		return err
	}
	dir := filepath.Base(filepath.Dir(path))
	if dir == "checks" || dir == "uploads" || dir == "tokens" ||
		(dir == "claims" && !strings.HasPrefix(entry.Name(), "trial.")) {
		return nil // Brokers probe their object store and update their claims in the background.
	}
	if entry.Name() == "raft.db" {
		return s.addDatabase(path)
	}
	content, err := os.ReadFile(path)
	s[path] = fmt.Sprint(crc32.ChecksumIEEE(content))
	return err
}

// addDatabase adds the entries of the controller's log. Its bytes change whenever it is opened.
func (s snapshot) addDatabase(path string) error {
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: testkit.Timeout})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		return tx.ForEach(func(name []byte, bucket *bbolt.Bucket) error {
			return bucket.ForEach(func(key, value []byte) error {
				s[fmt.Sprintf("%s %s %q", path, name, key)] = fmt.Sprint(crc32.ChecksumIEEE(value))
				return nil
			})
		})
	})
}

// clusterReader adds one cluster to a snapshot. It uses no command.
type clusterReader struct {
	*treeWorld
	into    snapshot
	number  int
	brokers []treeBroker
	image   *meta.Image
	adm     operations.Client
}

func (r *clusterReader) add(state any, format string, args ...any) {
	encoded, err := json.Marshal(state)
	testkit.Must(r.t, err)
	r.into[fmt.Sprintf("cluster %d: ", r.number)+fmt.Sprintf(format, args...)] = string(encoded)
}

func (r *clusterReader) read() error {
	r.image, r.adm = r.brokers[0].Services().Node.Image(), operations.NewClient(r.brokers[0].client)
	for _, b := range r.brokers {
		if b.Services().Node.Image().Version != r.image.Version {
			return errors.New("the brokers have different metadata")
		}
	}
	r.readMetadata()
	return errors.Join(r.readTopics(), r.readGroups(), r.readTransactions(), r.readBrokers())
}

// readMetadata omits what brokers change by themselves: liveness, counters, tokens, and the progress of mirrors.
func (r *clusterReader) readMetadata() {
	img := r.image
	r.add([]any{img.ClusterConfig, img.BrokerConfig, img.Features, img.Restore, img.Retired}, "settings")
	r.add(img.Credentials, "credentials of the brokers")
	r.add(img.Security(), "security")
	curveSecret, _ := img.CurveSecret()
	r.add(curveSecret, "CURVE key")
	others := *img
	others.Users, others.ACLs = nil, nil // Each of these gets its own key.
	var definitions []string             // exchanges, quotas, policies, group settings and more
	for _, command := range slices.Concat(others.Definitions(meta.NewImage(), "")...) {
		if set, ok := command.(meta.SetParameters); ok {
			command = meta.SetParameters{Changes: slices.DeleteFunc(set.Changes, func(p meta.Parameter) bool {
				return p.Component == "object-store" && strings.HasPrefix(p.Name, "tokens/")
			})}
		}
		encoded, err := json.Marshal(command)
		testkit.Must(r.t, err)
		definitions = append(definitions, string(encoded))
	}
	slices.Sort(definitions)
	r.add(definitions, "definitions")
	for id, b := range img.Brokers {
		r.add([]bool{b.Drained, b.Leaving}, "broker %d", id)
	}
	for _, name := range img.MirrorNames() {
		state := img.Mirror(name).MirrorState
		state.CompleteAt = 0
		r.add(state, "mirror %s", name)
	}
	for _, vhost := range img.VHostNames() {
		r.add([]any{img.VHostSettings(vhost), auth.IsSuspended(img, vhost)}, "virtual host %s", vhost)
		for _, name := range img.ExchangeNames(vhost) {
			r.add(true, "exchange %s %s", vhost, name)
		}
	}
	for _, binding := range img.AllBindings() {
		r.add(true, "binding %v", binding)
	}
	if img.Users != nil {
		for name, credentials := range img.Users.ByName.All() {
			r.add(credentials, "user %s", name)
		}
	}
}

// readTopics represents records by the offsets at both ends of each log. Two names are special: the topic "offline" has
// no leader to ask, and only the topic "led" includes its leader, because other leaders change after moves.
func (r *clusterReader) readTopics() error {
	for topic := range r.image.Topics() {
		r.add(topic, "topic %s %v", topic.Name, topic.ID)
		if topic.Internal || topic.Name == "offline" {
			continue
		}
		for _, p := range topic.Partitions {
			for i := range p.Replicas {
				r.add(true, "replica %d of %s:%d", i+1, topic.Name, p.ID)
			}
			start, _, startErr := r.listOffset(topic.Name, p.ID, -2)
			end, leader, err := r.listOffset(topic.Name, p.ID, -1)
			if err = errors.Join(startErr, err); err != nil {
				return err
			}
			if topic.Queue != nil {
				start = 0 // A queue trims its log in the background.
			}
			r.add(end, "records of %s:%d from offset %d", topic.Name, p.ID, start)
			if topic.Name == "led" {
				r.add(leader, "leader of led:%d", p.ID)
			}
		}
		if topic.Queue != nil {
			q, err := r.adm.API().Queue(r.t.Context(), topic.Queue.VHost, topic.Queue.Name)
			if err != nil || q.Total == nil {
				return errors.Join(err, fmt.Errorf("%s has no message count", topic.Name))
			}
			r.add(q.Total, "messages in %s", topic.Name)
		}
	}
	return nil
}

func (r *clusterReader) listOffset(topic string, partition int32, at int64) (offset int64, leader int32, err error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{
		{Partition: partition, Timestamp: at, CurrentLeaderEpoch: -1},
	}}}
	for _, b := range r.brokers {
		resp, err := req.RequestWith(r.t.Context(), b.client.SeedBrokers()[0])
		if err != nil {
			return 0, 0, err
		}
		if p := resp.Topics[0].Partitions[0]; p.ErrorCode == 0 {
			return p.Offset, b.Config.NodeID(), nil
		}
	}
	return 0, 0, fmt.Errorf("%s:%d has no leader", topic, partition)
}

func (r *clusterReader) readGroups() error {
	if r.image.Topic("__consumer_offsets") == nil {
		return nil
	}
	groups, err := r.adm.ListGroups(r.t.Context())
	for name, group := range groups {
		r.add(group.State, "group %s", name)
		offsets, err := operations.CommittedOffsets(r.t.Context(), r.adm, name)
		if err != nil {
			return err
		}
		for _, o := range offsets {
			r.add(o, "offset of %s in %s:%d", name, o.Topic, o.Partition)
		}
	}
	return err
}

func (r *clusterReader) readTransactions() error {
	if r.image.Topic("__transaction_state") == nil {
		return nil
	}
	transactions, err := r.adm.ListTransactions(r.t.Context(), nil, nil)
	for id, transaction := range transactions {
		if strings.HasPrefix(transaction.State, "Prepare") {
			return fmt.Errorf("transaction %s is ending", id)
		}
		r.add(transaction, "transaction %s", id)
	}
	return err
}

// readBrokers adds the log levels, the ACLs, and the connection that the script has opened.
func (r *clusterReader) readBrokers() error {
	ctx := r.t.Context()
	for _, b := range r.brokers {
		id := fmt.Sprint(b.Config.NodeID())
		target := operations.ConfigTarget{Kind: kmsg.ConfigResourceTypeBrokerLogger, Name: id}
		levels, err := operations.DescribeConfigs(ctx, r.adm, []operations.ConfigTarget{target})
		if err != nil {
			return err
		}
		for _, level := range levels[0].Configs {
			r.add(level.Value, "logger %s of %s", level.Name, target)
		}
	}
	if r.image.ACLs != nil {
		rules, err := operations.AllACLs(ctx, r.adm)
		if err != nil {
			return err
		}
		for _, rule := range rules {
			r.add(true, "ACL %s", rule)
		}
	}
	address := r.variables["CLIENT"]
	if address == "" {
		return nil
	}
	connections, err := r.adm.API().Connections(ctx)
	if slices.ContainsFunc(connections, func(c api.Connection) bool { return c.Peer == address }) {
		r.add(true, "connection %s", address)
	}
	return err
}

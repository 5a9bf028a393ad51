//go:build integration

package mirrors

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/balsa-broker/balsa/integration/harness"
	"github.com/balsa-broker/balsa/integration/walk"
	"github.com/balsa-broker/balsa/internal/testkit"
)

// This file reads a cluster for TestModelOfAMirror with the protocols of Kafka and RabbitMQ.

// The names in the model consist of one of these kinds and a number.
const (
	kindTopic    = "topic"
	kindGroup    = "group"
	kindShare    = "workers" // a share group
	kindUser     = "user"
	kindQueue    = "queue"
	kindExchange = "exchange"
)

// fact is one thing that a client can find out.
type fact struct {
	name   string // the topic, group, user, queue or exchange
	aspect string
	about  string // a second name, such as the topic of a group's offset
}

// The aspects that the model refers to.
const (
	aspectPartitions = "partitions"
	aspectRecords    = "records"
	aspectStart      = "log starts"
	aspectMessages   = "messages"
	aspectArguments  = "arguments"
	aspectACL        = "ACL"
)

// view is all that clients see in a cluster.
type view map[fact]string

// differences returns the facts that have other values in the two views, or that only one has.
func (v view) differences(other view) []fact {
	both := maps.Clone(v)
	maps.Copy(both, other)
	maps.DeleteFunc(both, func(f fact, _ string) bool { return v[f] == other[f] })
	return slices.SortedFunc(maps.Keys(both), func(a, b fact) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
}

// names returns the sorted names of the things of one kind. An ACL does not prove that a thing exists.
func (v view) names(kind string) (names []string) {
	for f := range v {
		if strings.HasPrefix(f.name, kind) && !strings.HasPrefix(f.aspect, aspectACL) {
			names = append(names, f.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (v view) isQueue(name string) bool { return v[fact{name: name, aspect: aspectArguments}] != "" }

// observer is the super user with which the test uses Kafka's protocol. Commands and mirrors are anonymous, so an ACL
// can hide something from a mirror but not from the test.
const observer, observerPassword = "observer", "the observer's password"

// party is a cluster of one broker in the model.
type party struct {
	*harness.Cluster
	w    *walk.Walk
	name string

	older bool // it runs the baseline from which the test upgrades
}

func startParty(w *walk.Walk, name, binary string) *party {
	return &party{w: w, name: name, Cluster: harness.StartForTest(w.T, harness.Options{
		Nodes: 1, Binary: binary, Listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT"},
		Set: []string{
			"offsets.topic.num.partitions=1", "balsa.amqp.listen=", "balsa.journal.bytes=1048576",
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"allow.everyone.if.no.acl.found=true", "super.users=User:" + observer, "sasl.enabled.mechanisms=PLAIN",
		},
	})}
}

func (p *party) try(args ...string) (string, bool) { return p.w.Try(p.name, p.Cluster, args...) }

func (p *party) run(args ...string) string { return p.w.Command(p.name, p.Cluster, args...) }

// asObserver calls f with a new client, which has no outdated metadata.
func (p *party) asObserver(f func(context.Context, *kgo.Client) error) error {
	client, err := p.Client(kgo.SeedBrokers(p.Addresses("SASL_PLAINTEXT")...),
		kgo.SASL(plain.Auth{User: observer, Pass: observerPassword}.AsMechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer client.Close()
	return f(deadline(p.w.T), client)
}

// administer makes a change with Kafka's protocol.
func (p *party) administer(f func(context.Context, *kadm.Client) error) {
	p.w.Helper()
	testkit.Must(p.w.T, p.asObserver(func(ctx context.Context, client *kgo.Client) error {
		return f(ctx, kadm.NewClient(client))
	}))
}

func (p *party) withChannel(f func(*amqp.Channel) error) error {
	conn, err := amqp.DialConfig("amqp://"+p.Addresses("SASL_PLAINTEXT")[0], amqp.Config{
		SASL: []amqp.Authentication{&amqp.PlainAuth{Username: observer, Password: observerPassword}},
	})
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	return f(channel)
}

// look reads the whole cluster. It repeats only after an error.
func (p *party) look() (v view) {
	p.w.Helper()
	testkit.UntilOK(p.w.T, "read "+p.name, func() error {
		v = view{}
		return p.asObserver(func(ctx context.Context, client *kgo.Client) error {
			admin := kadm.NewClient(client)
			return errors.Join(v.addGroups(ctx, admin), v.addAccess(ctx, admin), v.addDefinitions(ctx, p),
				v.addTopics(ctx, client))
		})
	})
	return v
}

// topicSettings are the settings that the model changes.
var topicSettings = []string{"retention.ms", "max.message.bytes"}

func (v view) addTopics(ctx context.Context, client *kgo.Client) error {
	admin := kadm.NewClient(client)
	listed, err := admin.ListTopics(ctx)
	names := slices.DeleteFunc(listed.Names(), v.isQueue) // addDefinitions has found the queues.
	if err != nil || len(names) == 0 {
		return err
	}
	configs, configErr := admin.DescribeTopicConfigs(ctx, names...)
	starts, startErr := admin.ListStartOffsets(ctx, names...)
	ends, endErr := admin.ListEndOffsets(ctx, names...)
	if err := cmp.Or(configErr, startErr, endErr, starts.Error(), ends.Error()); err != nil {
		return err
	}
	for _, topic := range configs {
		v[fact{name: topic.Name, aspect: aspectPartitions}] = fmt.Sprint(len(ends[topic.Name]))
		for _, c := range topic.Configs {
			if slices.Contains(topicSettings, c.Key) {
				v[fact{name: topic.Name, aspect: c.Key}] = c.MaybeValue()
			}
		}
	}
	left := int64(0)
	for _, start := range starts.Offsets().Sorted() {
		v[fact{name: start.Topic, aspect: aspectStart}] += fmt.Sprint(start.At, " ")
		left += ends[start.Topic][start.Partition].Offset - start.At
	}
	client.AddConsumePartitions(starts.KOffsets())
	ctx, cancel := context.WithTimeout(ctx, readPatience)
	defer cancel()
	for left > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset < ends[r.Topic][r.Partition].Offset {
				at := fact{name: r.Topic, aspect: fmt.Sprintf("%s %d:%d", aspectRecords, r.Partition, r.Offset)}
				v[at] = fmt.Sprintf("%s at %d", r.Value, r.Timestamp.UnixMilli())
				left--
			}
		})
	}
	return nil
}

func (v view) addGroups(ctx context.Context, admin *kadm.Client) error {
	listed, err := admin.ListGroups(ctx)
	errs := []error{err}
	for _, group := range listed.Groups() {
		add := func(topic string, partition int32, offset int64) {
			if offset >= 0 {
				v[fact{group, fmt.Sprint("offset in partition ", partition), topic}] = fmt.Sprint(offset)
			}
		}
		if strings.HasPrefix(group, kindShare) {
			shares, err := admin.DescribeShareGroupOffsets(ctx, group)
			errs = append(errs, err, shares[group].Err)
			shares[group].Offsets.Each(func(o kadm.ShareOffset) {
				errs = append(errs, o.Err)
				add(o.Topic, o.Partition, o.StartOffset)
			})
			continue
		}
		offsets, err := admin.FetchOffsets(ctx, group)
		errs = append(errs, err, offsets.Error())
		offsets.Each(func(o kadm.OffsetResponse) { add(o.Topic, o.Partition, o.At) })
	}
	return errors.Join(errs...)
}

// addAccess adds the users and ACLs. Each password of the model has its own number of iterations.
func (v view) addAccess(ctx context.Context, admin *kadm.Client) error {
	users, userErr := admin.DescribeUserSCRAMs(ctx)
	for name, user := range users {
		v[fact{name: name, aspect: "password"}] = fmt.Sprint(user.CredInfos)
	}
	results, err := admin.DescribeACLs(ctx, kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).
		Operations().Allow().AllowHosts().Deny().DenyHosts())
	for _, result := range results {
		err = cmp.Or(err, result.Err)
		for _, a := range result.Described {
			aspect := fmt.Sprint(aspectACL, " ", a.Permission, " ", a.Operation, " ", a.Type)
			v[fact{a.Name, aspect, strings.TrimPrefix(a.Principal, "User:")}] = "exists"
		}
	}
	return cmp.Or(userErr, users.Error(), err)
}

// addDefinitions adds the queues with their lengths, the exchanges and the bindings.
func (v view) addDefinitions(ctx context.Context, p *party) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.Nodes[0].HTTPAddr+"/api/definitions", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	var definitions struct {
		Queues, Exchanges, Bindings []struct {
			Name, Type, Source, Destination string
			Arguments                       map[string]any
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&definitions); err != nil || resp.StatusCode != http.StatusOK {
		return errors.Join(err, fmt.Errorf("reading the definitions: %s", resp.Status))
	}
	for _, x := range definitions.Exchanges {
		v[fact{name: x.Name, aspect: "type"}] = x.Type
	}
	for _, b := range definitions.Bindings {
		v[fact{b.Destination, "binding", b.Source}] = "exists"
	}
	return p.withChannel(func(channel *amqp.Channel) error {
		for _, q := range definitions.Queues {
			v[fact{name: q.Name, aspect: aspectArguments}] = fmt.Sprint(q.Arguments)
			state, err := channel.QueueDeclarePassive(q.Name, true, false, false, false, nil)
			if err != nil {
				return err
			}
			if state.Messages > 0 {
				v[fact{name: q.Name, aspect: aspectMessages}] = fmt.Sprint(state.Messages)
			}
		}
		return nil
	})
}

//go:build integration

package world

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
)

// This file reads a cluster with the protocols of Kafka, RabbitMQ and the schema registry.

// The names in the model consist of one of these kinds and a number.
const (
	kindTopic    = "topic"
	kindGroup    = "group"
	kindShare    = "workers" // a share group
	kindUser     = "user"
	kindQueue    = "queue"
	kindExchange = "exchange"
	kindOpposite = "west"  // a topic whose home is the standby
	kindTable    = "table" // a compacted topic, which exists during one action and is no part of a view
)

const schemaTopic = "_schemas"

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
	aspectPassword   = "password"
	aspectSecret     = "secret"
)

func (f fact) isACL() bool    { return strings.HasPrefix(f.aspect, aspectACL) }
func (f fact) isRecord() bool { return strings.HasPrefix(f.aspect, aspectRecords) }

// permits reports whether the fact lets a client do something.
func (f fact) permits() bool {
	return f.aspect == aspectPassword || f.aspect == aspectSecret || strings.HasPrefix(f.aspect, aspectACL+" ALLOW")
}

// concerns reports whether the fact mentions a name.
func (f fact) concerns(name string) bool { return f.name == name || f.about == name }

func (f fact) String() string { return strings.TrimSpace(f.name + ", " + f.aspect + " " + f.about) }

func (p position) fact() fact {
	return fact{name: p.topic, aspect: fmt.Sprintf("%s %d:%d", aspectRecords, p.partition, p.offset)}
}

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
		if strings.HasPrefix(f.name, kind) && !f.isACL() {
			names = append(names, f.name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (v view) isQueue(name string) bool { return v[fact{name: name, aspect: aspectArguments}] != "" }

// state is what a cluster had at one time. The facts include the topics.
type state struct {
	facts  view
	topics topics
}

// look reads the whole cluster. It repeats only after an error.
func (c *cluster) look() (s state) {
	c.w.Helper()
	c.await("is read", func(ctx context.Context) error {
		client := c.connect()
		defer client.Close()
		admin, v := kadm.NewClient(client), view{}
		listed, err := admin.ListTopics(ctx) // A queue in this list is also in the definitions, which are read later.
		err = errors.Join(err, v.addGroups(ctx, admin), v.addAccess(ctx, admin), v.addSecrets(ctx, c),
			v.addDefinitions(ctx, c))
		if err == nil && listed.Has(schemaTopic) {
			err = v.addSchemas(ctx, c)
		}
		if err != nil {
			return err
		}
		all, err := describe(ctx, admin, those(listed.Names(), func(name string) bool {
			return name != schemaTopic && !v.isQueue(name) && !strings.HasPrefix(name, kindTable)
		})...)
		if err != nil {
			return err
		}
		for name, t := range all {
			for p, l := range t.logs {
				err = errors.Join(err, c.readLog(ctx, client, listed[name], int32(p), l))
			}
		}
		v.addTopics(all)
		s = state{v, all}
		return err
	})
	return s
}

// topicSettings are the settings that the model changes, and that a mirror copies.
var topicSettings = []string{retention, "max.message.bytes"}

func (v view) addTopics(all topics) {
	for name, t := range all {
		v[fact{name: name, aspect: aspectPartitions}] = fmt.Sprint(len(t.logs))
		for _, key := range topicSettings {
			v[fact{name: name, aspect: key}] = t.settings[key]
		}
		for _, l := range t.logs {
			v[fact{name: name, aspect: aspectStart}] += fmt.Sprint(l.start, " ")
		}
	}
	for _, e := range all.entries() {
		v[e.fact()] = fmt.Sprintf("%s at %d", e.value, e.millis)
	}
}

func (v view) addSchemas(ctx context.Context, c *cluster) error {
	schemas, err := c.registry().AllSchemas(ctx)
	for _, s := range schemas {
		v[fact{name: schemaTopic, aspect: fmt.Sprint("ID ", s.ID)}] = s.Subject + " " + s.Schema.Schema
	}
	return err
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
		v[fact{name: name, aspect: aspectPassword}] = fmt.Sprint(user.CredInfos)
	}
	results, err := admin.DescribeACLs(ctx, kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).
		Operations().Allow().AllowHosts().Deny().DenyHosts())
	for _, result := range results {
		err = cmp.Or(err, result.Err)
		for _, a := range result.Described {
			if strings.HasPrefix(a.Name, "balsa:exchange:") {
				continue // The model creates no such rule. It is part of a rule for topics from below balsa.version 19.
			}
			aspect := fmt.Sprint(aspectACL, " ", a.Permission, " ", a.Operation, " ", a.Type)
			v[fact{a.Name, aspect, strings.TrimPrefix(a.Principal, "User:")}] = "exists"
		}
	}
	return cmp.Or(userErr, users.Error(), err)
}

// addSecrets adds the secrets of RocketMQ clients. A cluster says only who has one, so the values are those that the
// test has set there.
func (v view) addSecrets(ctx context.Context, c *cluster) error {
	read, err := c.api().MirrorDefinitions(ctx, 0)
	if err != nil {
		return err
	}
	for _, user := range read.SigningUsers {
		v[fact{name: user, aspect: aspectSecret}] = cmp.Or(c.secrets[user], "one that the test has not set")
	}
	return nil
}

// addDefinitions adds the queues with their lengths, the exchanges and the bindings.
func (v view) addDefinitions(ctx context.Context, c *cluster) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.Nodes[0].HTTPAddr+"/api/definitions", nil)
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
	return c.withChannel(func(channel *amqp.Channel) error {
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

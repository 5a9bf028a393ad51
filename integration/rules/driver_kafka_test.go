//go:build integration

package rules

import (
	"cmp"
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// loginWatch reports a failed authentication, which the client would otherwise retry in silence.
type loginWatch struct{ failed context.CancelCauseFunc }

func (w loginWatch) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	badCertificate := err != nil && strings.Contains(err.Error(), "bad certificate")
	if badCertificate || errors.Is(err, kerr.SaslAuthenticationFailed) {
		w.failed(err)
	}
}

// dialKafka returns a client, and a context that ends if its authentication fails.
func dialKafka(c *cell, user login, options ...kgo.Opt) (context.Context, *kgo.Client, error) {
	if user.certificate {
		options = append(options, kgo.SeedBrokers(c.node.Listeners["SSL"]),
			kgo.DialTLSConfig(c.withCertificate(user)))
	} else {
		options = append(options, kgo.SeedBrokers(c.node.Listeners["SASL_PLAINTEXT"]),
			kgo.SASL(plain.Auth{User: user.name, Pass: user.password}.AsMechanism()))
	}

	ctx, cancel := context.WithCancelCause(c.Context())
	options = append(options, kgo.WithContext(ctx), kgo.WithHooks(loginWatch{cancel}), kgo.MetadataMinAge(pollInterval))
	client, err := kgo.NewClient(options...)
	if err == nil {
		context.AfterFunc(ctx, client.Close)
	}
	return ctx, client, err
}

func kafkaSender(c *cell, user login, to *destination) (sendFunc, error) {
	// Without idempotence, a missing permission is found by Produce, and not already by InitProducerID.
	ctx, client, err := dialKafka(c, user, kgo.DisableIdempotentWrite(),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	return func(m message) error {
		r := &kgo.Record{Topic: to.topic, Value: []byte(m.body), Headers: m.headers}
		if m.key != "" {
			r.Key = []byte(m.key)
		}
		return client.ProduceSync(ctx, r).FirstErr()
	}, err
}

// kafkaReader fetches from a topic, or consumes from a queue as a share group.
func kafkaReader(c *cell, user login, from source) (receiveFunc, error) {
	start := map[int32]kgo.Offset{from.partition: kgo.NewOffset().At(from.offset)}
	options := []kgo.Opt{kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{from.topic: start})}
	if from.isQueue {
		options = []kgo.Opt{kgo.ShareGroup(from.name), kgo.ConsumeTopics(from.topic)}
	}
	ctx, client, err := dialKafka(c, user, append(options, kgo.FetchMaxWait(500*time.Millisecond))...)

	settle := func(r *kgo.Record, status kgo.AckStatus) func() error {
		if !from.isQueue {
			return nil
		}
		return func() error {
			r.Ack(status)
			return nil
		}
	}
	return func() (delivery, error) {
		for {
			fetches := client.PollRecords(ctx, 1)
			if records := fetches.Records(); len(records) > 0 {
				r := records[0]
				return delivery{
					key: string(r.Key), body: string(r.Value),
					accept: settle(r, kgo.AckAccept), fail: settle(r, kgo.AckRelease),
				}, nil
			}
			if err := cmp.Or(context.Cause(ctx), fetches.Err()); err != nil {
				return delivery{}, err
			}
		}
	}, err
}

func kafkaManager(c *cell, user login) (manager, error) {
	ctx, client, err := dialKafka(c, user)
	if err != nil {
		return manager{}, err
	}
	admin := kadm.NewClient(client)
	translate := func(_ any, err error) error {
		switch {
		case errors.Is(err, kerr.TopicAlreadyExists):
			return nil
		case errors.Is(err, kerr.ThrottlingQuotaExceeded):
			return errOverQuota
		}
		return err
	}
	return manager{
		declare: func(name string, partitions int32) error {
			return translate(admin.CreateTopic(ctx, partitions, 1, nil, name))
		},
		delete: func(name string, _ condition) error { return translate(admin.DeleteTopic(ctx, name)) },
	}, nil
}

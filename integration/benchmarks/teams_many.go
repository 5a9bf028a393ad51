//go:build benchmarks

package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	rabbit "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/integration/harness"
)

const memberPassword = "a password for benchmarks"

// manyTeams gives each team an administrator, a storage limit, a topic with three partitions and a consumer group, a
// queue, and an AMQP consumer that stays connected. Every team writes and reads in both protocols.
func manyTeams(r *Run) error {
	const limitMiB = 1024
	c, err := harness.New(harness.Options{
		Nodes: 3, Dir: filepath.Join(r.dir, "cluster"), Listeners: []string{"PLAINTEXT", "SASL_PLAINTEXT"},
		Set: []string{
			"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
			"super.users=User:ANONYMOUS",
			"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256", "balsa.http.security=plaintext",
			"balsa.cluster.security=plaintext", "group.initial.rebalance.delay.ms=0", profiling,
		},
	})
	if err != nil {
		return err
	}
	defer c.Close()
	for _, n := range c.Nodes {
		n.Confine(limitMiB << 20)
	}
	if err := c.Start(r.timeout(time.Minute)); err != nil {
		return err
	}

	// The connections last until the section ends.
	count, began := r.sized(1000), time.Now()
	teams, ctx := errgroup.WithContext(r.timeout(15 * time.Minute))
	teams.SetLimit(16)
	for i := range count {
		if i > 0 && i%100 == 0 && ctx.Err() == nil {
			progress("   %d teams; the brokers have used %.0f s of CPU time", i, cpuSeconds(c.Nodes))
		}
		teams.Go(func() error {
			team := fmt.Sprint("team", i)
			err := createTeam(ctx, c, team)
			if err == nil {
				err = errors.Join(useTopic(ctx, c, team), useQueue(r.timeout(time.Hour), c, team, i%len(c.Nodes)))
			}
			if err != nil {
				return fmt.Errorf("%s: %w", team, err)
			}
			return nil
		})
	}
	if err := teams.Wait(); err != nil {
		return err
	}
	r.info("Teams created and used", "/s", float64(count)/time.Since(began).Seconds(), nil)
	return r.measureTeams(c, count, limitMiB)
}

func (r *Run) measureTeams(c *harness.Cluster, count int, limitMiB float64) error {
	began := time.Now()
	report, err := operatorOf(c).Usage(r.ctx, api.UsageQuery{})
	if err != nil {
		return err
	}
	r.info("Time for the usage report", "s", time.Since(began).Seconds(), nil)
	if len(report.VHosts) != count+1 {
		return fmt.Errorf("the usage report has %d virtual hosts, want %d", len(report.VHosts), count+1)
	}

	peak := 0
	for _, n := range c.Nodes {
		bytes, err := n.PeakResidentBytes()
		if err != nil {
			return err
		}
		peak = max(peak, bytes)
	}
	r.atMost("Peak resident memory of a broker", "MiB", float64(peak>>20), limitMiB, nil)

	cores, err := r.idleCores(time.Duration(r.rounds(10, 1))*time.Second, c)
	if err != nil {
		return err
	}
	r.info("CPU use of the idle cluster", "cores", cores[0], nil)
	use, err := r.memoryOf(c)
	r.info("Live memory of a broker", "MiB", use.live, nil)
	return err
}

// createTeam creates a virtual host, and an administrator with the same name.
func createTeam(ctx context.Context, c *harness.Cluster, team string) error {
	if err := errors.Join(createVHost(ctx, c, team), limitStorage(ctx, c, team, 1<<30)); err != nil {
		return err
	}
	client, err := c.Client(kgo.ClientID(meta.Qualify(team, "operator")))
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)

	user := kadm.UpsertSCRAM{User: team, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: memberPassword}
	users, err := admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{user})
	if err := errors.Join(err, users.Error()); err != nil {
		return err
	}
	everything := kadm.NewACLs().Allow("User:"+team).Topics("*", "balsa:vhost:"+team+":*").Groups("*").Clusters().
		Operations(kadm.OpAll)
	rules, err := admin.CreateACLs(ctx, everything)
	for _, rule := range rules {
		err = errors.Join(err, rule.Err)
	}
	return err
}

// useTopic writes a record to each partition of a new topic, and reads them in a group.
func useTopic(ctx context.Context, c *harness.Cluster, team string) error {
	const partitions = 3
	client, err := c.Client(kgo.SeedBrokers(c.Addresses("SASL_PLAINTEXT")...),
		kgo.SASL(scram.Auth{User: team, Pass: memberPassword}.AsSha256Mechanism()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumerGroup("billing"))
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(ctx, partitions, 3, nil, "orders"); err != nil {
		return err
	}
	for p := range int32(partitions) {
		if err := client.ProduceSync(ctx, partitionID{"orders", p}.record()).FirstErr(); err != nil {
			return err
		}
	}

	client.AddConsumeTopics("orders")
	for read := 0; read < partitions; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return err
		}
		read += fetches.NumRecords()
	}
	return client.CommitUncommittedOffsets(ctx)
}

// useQueue passes a message through a new queue. Its consumer stays connected until ctx ends.
func useQueue(ctx context.Context, c *harness.Cluster, team string, broker int) error {
	login := &rabbit.PlainAuth{Username: team, Password: memberPassword}
	conn, err := rabbit.DialConfig("amqp://"+c.Addresses("SASL_PLAINTEXT")[broker],
		rabbit.Config{SASL: []rabbit.Authentication{login}, Vhost: team})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if _, err := ch.QueueDeclare("jobs", true, false, false, false, nil); err != nil {
		return err
	}

	deliveries, err := ch.Consume("jobs", "", false, false, false, false, nil)
	if err := errors.Join(err, ch.Publish("", "jobs", false, false, rabbit.Publishing{Body: []byte("x")})); err != nil {
		return err
	}
	delivery, open := <-deliveries
	if !open {
		return errors.New("the channel was closed before the delivery")
	}
	return delivery.Ack(false)
}

package stored

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	amqp "github.com/balsa-broker/balsa/client/amqpclient"
	wire "github.com/balsa-broker/balsa/protocol/amqp"
)

// The additional content of baselines that have queues and users.
const (
	vhost    = "shop"
	exchange = "events"   // a topic exchange
	jobs     = "jobs"     // received messages 0 to 49, of which the first ten are acknowledged
	expiring = "expiring" // its one message has expired
	failed   = "failed"   // holds the dead-lettered message from the queue expiring
	urgent   = "urgent"   // has priorities
	short    = "short"    // a policy limits it to two messages
	user     = "alice"
)

// aclHosts are the hosts of the stored ACLs. The data directories of 1993ab0 have "localhost" as the second host. New
// ACLs may not use that name, but a stored one must survive an upgrade.
var aclHosts = []string{"*", "192.0.2.1"}

// queueClient is a connection in confirm mode that publishes one message at a time.
type queueClient struct {
	*amqp.Client
	confirms chan bool
}

func dialQueues(ctx context.Context, broker string) (queueClient, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", broker)
	if err != nil {
		return queueClient{}, err
	}
	c := queueClient{confirms: make(chan bool, 1)}
	if c.Client, err = amqp.New(ctx, conn, amqp.Options{VHost: vhost, Confirmed: func(_ uint64, ok bool) { c.confirms <- ok }}); err != nil {
		return c, err
	}
	return c, c.Confirm(ctx)
}

func (c queueClient) send(exchange, key string, priority uint8, body string) error {
	if _, err := c.Publish(exchange, key, false, (&wire.Properties{Priority: priority}).Append(nil), []byte(body)); err != nil {
		return err
	}
	select {
	case ok := <-c.confirms:
		if !ok {
			return fmt.Errorf("message %q was refused", body)
		}
		return nil
	case <-c.Ended():
		return c.Err()
	}
}

// take returns the bodies of all messages of a queue. They are requeued when the connection closes.
func (c queueClient) take(ctx context.Context, queue string) (bodies []string, err error) {
	ok, err := amqp.Call[*wire.QueueDeclareOk](ctx, c.Client, &wire.QueueDeclare{Queue: queue, Passive: true})
	if err != nil {
		return nil, err
	}
	for range ok.MessageCount {
		m, err := amqp.Call[*amqp.Get](ctx, c.Client, &wire.BasicGet{Queue: queue})
		if err != nil {
			return nil, err
		}
		bodies = append(bodies, string(m.Body))
	}
	return bodies, nil
}

func put(ctx context.Context, url, body string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("PUT %s: %s", url, resp.Status)
	}
	return nil
}

// fillQueues writes everything that verifyQueues expects.
func fillQueues(ctx context.Context, broker, httpAddress string) error {
	api := "http://" + httpAddress + "/api/"
	if err := errors.Join(
		put(ctx, api+"vhosts/"+vhost, "{}"),
		put(ctx, api+"policies/"+vhost+"/limit", `{"pattern": "^short$", "definition": {"max-length": 2}}`),
	); err != nil {
		return err
	}
	c, err := dialQueues(ctx, broker)
	if err != nil {
		return err
	}
	for _, method := range []any{
		&wire.ExchangeDeclare{Exchange: exchange, Type: "topic", Durable: true},
		&wire.QueueDeclare{Queue: failed, Durable: true},
		&wire.QueueDeclare{Queue: short, Durable: true},
		&wire.QueueDeclare{Queue: urgent, Durable: true, Arguments: wire.Table{"x-max-priority": int32(5)}},
		&wire.QueueDeclare{Queue: jobs, Durable: true},
		&wire.QueueDeclare{Queue: expiring, Durable: true, Arguments: wire.Table{
			"x-message-ttl": int32(1), "x-dead-letter-exchange": "", "x-dead-letter-routing-key": failed,
		}},
		&wire.QueueBind{Queue: jobs, Exchange: exchange, RoutingKey: "job.*"},
	} {
		if _, err := amqp.Call[any](ctx, c.Client, method); err != nil {
			return err
		}
	}
	errs := []error{c.send("", urgent, 1, "low"), c.send("", urgent, 5, "high"), c.send("", expiring, 0, "expired")}
	for i := range 50 {
		errs = append(errs, c.send(exchange, "job.new", 0, fmt.Sprint(i)))
	}
	for range 10 {
		m, err := amqp.Call[*amqp.Get](ctx, c.Client, &wire.BasicGet{Queue: jobs})
		if err != nil {
			return err
		}
		c.Ack(m.Tag, false)
	}
	for letters := uint32(0); letters == 0; {
		ok, err := amqp.Call[*wire.QueueDeclareOk](ctx, c.Client, &wire.QueueDeclare{Queue: failed, Passive: true})
		if err != nil {
			return err
		}
		letters = ok.MessageCount
	}
	return errors.Join(append(errs, c.Close(ctx), fillUsers(ctx, broker))...)
}

func fillUsers(ctx context.Context, broker string) error {
	cl, err := newClient([]string{broker})
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	users, err := adm.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "stored"}})
	if err := errors.Join(err, users.Error()); err != nil {
		return err
	}
	rules, err := adm.CreateACLs(ctx, kadm.NewACLs().Allow("User:"+user).AllowHosts(aclHosts...).Topics(orders).
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	for _, r := range rules {
		err = errors.Join(err, r.Err)
	}
	return err
}

// verifyQueues returns an error for every difference from what fillQueues wrote.
func verifyQueues(ctx context.Context, broker string) error {
	c, err := dialQueues(ctx, broker)
	if err != nil {
		return err
	}
	errs := []error{c.send(exchange, "job.new", 0, "50"), c.send("", short, 0, "a"), c.send("", short, 0, "b"), c.send("", short, 0, "c")}
	for queue, bodies := range queueContents() {
		if got, err := c.take(ctx, queue); err != nil || !slices.Equal(got, bodies) {
			errs = append(errs, fmt.Errorf("queue %s has %v, want %v", queue, got, bodies), err)
		}
	}
	return errors.Join(append(errs, c.Close(ctx), verifyUsers(ctx, broker))...)
}

// queueContents returns the bodies that each queue has after verifyQueues.
func queueContents() map[string][]string {
	want := map[string][]string{failed: {"expired"}, urgent: {"high", "low"}, short: {"b", "c"}}
	for i := 10; i <= 50; i++ {
		want[jobs] = append(want[jobs], fmt.Sprint(i))
	}
	return want
}

func verifyUsers(ctx context.Context, broker string) error {
	cl, err := newClient([]string{broker})
	if err != nil {
		return err
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	users, err := adm.DescribeUserSCRAMs(ctx)
	if err != nil || len(users[user].CredInfos) != 1 {
		return errors.Join(fmt.Errorf("users: %+v", users), err)
	}
	rules, err := adm.DescribeACLs(ctx, kadm.NewACLs().Allow("User:"+user).AllowHosts().Topics(orders).
		ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead))
	if err != nil || len(rules) != 1 || len(rules[0].Described) != len(aclHosts) {
		return errors.Join(fmt.Errorf("ACLs: %+v", rules), err)
	}
	return nil
}

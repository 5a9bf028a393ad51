package zeromq

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

func bindCommand() *cli.Command {
	return &cli.Command{
		Name: "bind", Usage: "open a port for a queue or stream on every broker", ArgsUsage: "PORT",
		Description: `REP sockets receive from a queue, and SUB sockets from a stream. Senders use the same port. A
missing destination is created. Repeating the command replaces the options. The brokers must allow the port in
balsa.zeromq.listen.

PULL sockets need --pull. Such a socket cannot acknowledge a message, so it loses what it has buffered when it closes:
by default, up to 1,000 messages.

Examples:
  balsa zeromq bind 5557 --queue tasks --pull
  balsa zeromq bind 5560 --queue orders --confirm
  balsa zeromq bind 5556 --stream events --as sensors`,
		Flags: addFlags(&cli.BoolFlag{
			Name:  "cleartext",
			Usage: "let peers on other machines log in with PLAIN, which does not encrypt the password",
		}),
		Action: add,
	}
}

func connectCommand() *cli.Command {
	return &cli.Command{
		Name: "connect", Usage: "connect a queue or stream to a socket that binds", ArgsUsage: "ADDRESS",
		Description: `One broker at a time connects, and retries until the peer is there. A missing destination is
created. The brokers must allow the host in balsa.zeromq.connect.hosts.

Examples:
  balsa zeromq connect tcp://sensor:5556 --stream readings`,
		Flags: addFlags(), Action: add,
	}
}

func addFlags(own ...cli.Flag) []cli.Flag {
	return base.ClientFlags(slices.Concat([]cli.Flag{
		&cli.StringFlag{Name: "queue", Usage: "the `NAME` of the queue"},
		&cli.StringFlag{Name: "stream", Usage: "the `NAME` of the stream or Kafka topic"},
		&cli.BoolFlag{Name: "confirm", Usage: "answer requests with stored or refused, instead of a worker's reply"},
		&cli.BoolFlag{Name: "pull", Usage: "allow PULL workers, which lose their buffered messages when they close"},
		&cli.StringFlag{Name: "as", Usage: "give peers without a login the permissions of this `USER`"},
	}, own, []cli.Flag{base.VHostFlag(), base.OutputFlag()})...)
}

func add(c *cli.Context) error {
	e, err := endpointArgument(c)
	switch {
	case err != nil:
		return err
	case e.Dials() != (c.Command.Name == "connect"):
		return base.Usagef("zeromq bind takes a port, and zeromq connect takes tcp://HOST:PORT")
	case (c.String("queue") == "") == (c.String("stream") == ""):
		return base.Usagef("%s: give either --queue or --stream", base.CommandPath(c))
	}
	e.Confirm = e.Confirm || c.Bool("confirm")
	e.Cleartext = e.Cleartext || c.Bool("cleartext")
	e.User = cmp.Or(strings.TrimPrefix(c.String("as"), "User:"), e.User)
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		if err := checkPorts(ctx, adm, e); err != nil {
			return err
		}
		if c.String("queue") != "" && !c.Bool("pull") {
			if e.NoPull, err = canRefusePull(ctx, c, adm); err != nil {
				return err
			}
		}
		topic, err := destination(ctx, c, adm, e)
		if err != nil {
			return err
		}
		if err := operations.SetEndpoint(ctx, adm, topic, e.Name(), e.String()); err != nil {
			return err
		}
		states, err := statesOf(ctx, c, adm, e.Name())
		if len(states) == 0 {
			return cmp.Or(err, errors.New("a concurrent change has removed the endpoint; repeat the command"))
		}
		if slices.ContainsFunc(states, func(e api.Endpoint) bool { return e.State == api.EndpointFailed }) {
			err = fmt.Errorf("the endpoint is stored, and opens when the problem is solved; to undo this, run: %s",
				base.CommandFormatter(c)("zeromq remove "+e.Name()))
		}
		return errors.Join(show(c, states), err)
	})
}

// hasLevel reports whether the cluster has reached a balsa.version.
func hasLevel(ctx context.Context, adm operations.Client, level int16) (bool, error) {
	brokers, err := adm.ApiVersions(ctx)
	for _, b := range brokers {
		if b.Err != nil {
			continue
		}
		for _, f := range b.Raw().FinalizedFeatures {
			if f.Name == meta.FeatureBalsa && f.MaxVersionLevel >= level {
				return true, nil
			}
		}
	}
	return false, err
}

// canRefusePull reports whether all brokers know the option that refuses PULL sockets.
func canRefusePull(ctx context.Context, c *cli.Context, adm operations.Client) (bool, error) {
	can, err := hasLevel(ctx, adm, meta.KeptLevel)
	if !can && err == nil {
		base.Notef(c, "the endpoint allows PULL sockets; to refuse them, repeat this after `balsa feature upgrade`")
	}
	return can, err
}

// destination returns the topic of the queue or stream, which it creates if necessary.
func destination(ctx context.Context, c *cli.Context, adm operations.Client, e config.Endpoint) (string, error) {
	name := meta.QueueName{VHost: c.String("vhost"), Name: cmp.Or(c.String("queue"), c.String("stream"))}
	q, err := adm.API().Queue(ctx, name.VHost, name.Name)
	if api.HasStatus(err, http.StatusNotFound) {
		if err := create(ctx, c, adm, name, e); err != nil {
			return "", err
		}
		q, err = adm.API().Queue(ctx, name.VHost, name.Name)
	}
	switch {
	case err != nil:
		return "", err
	case q.Type == "stream" && c.String("queue") != "":
		return "", base.Usagef("%q is a stream; use --stream, or another name", name.Name)
	case q.Type != "stream" && c.String("stream") != "":
		return "", base.Usagef("%q is a queue; use --queue, or another name", name.Name)
	}
	return q.Topic, nil
}

// create creates a destination, unless the endpoint is going to be refused.
func create(ctx context.Context, c *cli.Context, adm operations.Client, name meta.QueueName, e config.Endpoint) error {
	all, err := adm.API().ZeroMQ(ctx)
	if i := slices.IndexFunc(all, func(o api.Endpoint) bool { return o.Endpoint == e.Name() }); i >= 0 {
		return fmt.Errorf("the endpoint %s already belongs to topic %s", e.Name(), all[i].Topic)
	}
	if err == nil {
		_, err = adm.API().VHost(ctx, name.VHost)
		err = base.ReplaceNotFound(err, fmt.Sprintf("there is no virtual host %q", name.VHost))
	}
	switch {
	case err != nil:
		return err
	case c.String("queue") != "":
		return createQueue(ctx, c, adm, name)
	}
	return createStream(ctx, c, adm, name)
}

const (
	// retries is low, because a ZeroMQ worker cannot reject a message: each failed delivery costs a worker.
	retries = 2
	// retryDelayMillis keeps workers that exit together from using up the retries of a message that none has read.
	retryDelayMillis = 1000
)

// createQueue uses x-retries instead of a delivery limit, because that also provides a dead-letter queue.
func createQueue(ctx context.Context, c *cli.Context, adm operations.Client, name meta.QueueName) error {
	declaration := api.Declaration{
		Name: name.Name, Durable: true,
		Arguments: map[string]any{"x-retries": retries, "x-delayed-retry-min": retryDelayMillis},
	}
	if _, err := adm.API().DeclareQueue(ctx, name.VHost, declaration); err != nil {
		return err
	}

	base.Notef(c, "created %q; a message is dead-lettered after %d failed deliveries", name.Name, retries+1)
	return nil
}

// createStream creates a plain topic with the size limit and the unlimited retention of a declared stream.
func createStream(ctx context.Context, c *cli.Context, adm operations.Client, name meta.QueueName) error {
	declared := (&meta.Queue{Stream: true}).TopicConfigs()
	configs := map[string]*string{}
	for _, setting := range []string{"max.message.bytes", "retention.ms", "retention.bytes"} {
		configs[setting] = new(declared[setting])
	}

	// The topic of a team must belong to it, so that its members can use it. Older brokers do not know the request.
	topic := name.Resource()
	entry, err := adm.API().EnterVHost(ctx, name.VHost)
	if err != nil && !api.HasStatus(err, http.StatusNotFound) && !errors.Is(err, api.ErrUnsupported) {
		return err
	}
	if entry.IsTeam {
		topic = meta.Qualify(name.VHost, name.Name)
	}
	if _, err := adm.CreateTopic(ctx, 1, -1, configs, topic); err != nil {
		return err
	}

	base.Notef(c, "created %q; it keeps all messages until you set retention.ms on the topic %s",
		name.Name, topic)
	return nil
}

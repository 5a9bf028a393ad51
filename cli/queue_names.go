package cli

import (
	"context"
	"errors"
	"flag"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/operations"
)

// A queue is stored in a topic. The two have different names if the queue is in a virtual host other than "/", or if
// its name is not a valid Kafka topic name. Users know only the queue's name, so every command accepts a queue name
// wherever its help says TOPIC.

// acceptQueueNames wraps the commands so that they translate queue names to topic names before they run.
func acceptQueueNames(commands []*cli.Command) {
	for _, command := range commands {
		if command.Name == "acl" { // ACLs have their own way to name queues.
			continue
		}
		acceptQueueNames(command.Subcommands)
		inArguments := strings.HasPrefix(strings.TrimLeft(command.ArgsUsage, "["), "TOPIC") && command.Name != "create"
		flags := slices.DeleteFunc(slices.Clone(command.Flags), func(f cli.Flag) bool { return !strings.HasPrefix(flagPlaceholder(f), "TOPIC") })
		if command.Action == nil || (!inArguments && len(flags) == 0) {
			continue
		}
		if base.FindFlag(command.Flags, "vhost") == nil {
			command.Flags = append(command.Flags, &cli.StringFlag{
				Name: "vhost", Value: meta.DefaultVHost,
				Usage: "`VHOST` of the queue, if TOPIC is a queue name such as %DLQ%mails",
			})
		}
		action := command.Action
		command.Action = func(c *cli.Context) error {
			renamed, err := withTopicNames(c, inArguments, flags)
			if err != nil {
				return err
			}
			return action(renamed)
		}
	}
}

// withTopicNames returns a child context of c in which the arguments and the given flags hold topic names instead of
// queue names.
func withTopicNames(c *cli.Context, inArguments bool, flags []cli.Flag) (*cli.Context, error) {
	if c.Bool("regex") && c.String("vhost") != meta.DefaultVHost {
		return nil, base.Usagef("--regex and --vhost cannot be combined: --regex matches the names of topics, and --vhost needs the name of a queue")
	}
	set := flag.NewFlagSet(c.Command.Name, flag.ContinueOnError)
	for _, f := range flags {
		name := f.Names()[0]
		if !c.IsSet(name) {
			continue
		}
		_, repeated := f.(*cli.StringSliceFlag)
		given := []string{c.String(name)}
		if repeated {
			given = c.StringSlice(name)
		}
		topics, err := topicsOfNames(c, given, flagPlaceholder(f))
		if err != nil {
			return nil, err
		}
		if repeated {
			set.Var(cli.NewStringSlice(), name, "")
			err = set.Set(name, cli.NewStringSlice(topics...).Serialize())
		} else {
			set.String(name, "", "")
			err = set.Set(name, topics[0])
		}
		if err != nil {
			return nil, err
		}
	}
	args := c.Args().Slice()
	if inArguments {
		n := len(args)
		if strings.Contains(c.Command.ArgsUsage, "FILE") { // Files follow the topic.
			n = min(n, 1)
		}
		topics, err := topicsOfNames(c, args[:n], c.Command.ArgsUsage)
		if err != nil {
			return nil, err
		}
		args = append(topics, args[n:]...)
	}
	renamed := cli.NewContext(c.App, set, c)
	renamed.Command = c.Command
	return renamed, set.Parse(append([]string{"--"}, args...))
}

var partitionSuffix = regexp.MustCompile(`:[0-9]+(,[0-9]+)*$`)

// topicsOfNames replaces queue names with topic names. The argument usage is the placeholder from the help text, which
// shows whether a name may end in :PARTITION.
func topicsOfNames(c *cli.Context, names []string, usage string) ([]string, error) {
	topics := make([]string, len(names))
	for i, name := range names {
		partitions := ""
		if strings.Contains(usage, ":PARTITION") {
			partitions = partitionSuffix.FindString(name)
		}
		topic, err := topicOfName(c, strings.TrimSuffix(name, partitions))
		if err != nil {
			return nil, err
		}
		topics[i] = topic + partitions
	}
	return topics, nil
}

// topicOfName returns the name of the topic that stores the queue with this name. If there is no such queue, it returns
// the name unchanged. It asks the broker only if the queue and its topic could have different names.
func topicOfName(c *cli.Context, name string) (string, error) {
	vhost := c.String("vhost")
	elsewhere := vhost != meta.DefaultVHost
	pattern := c.Bool("regex") || strings.ContainsAny(name, "*?[")
	ordinary := meta.ValidateName(name) == nil && !strings.HasPrefix(name, "__")
	if name == "" || (!elsewhere && (pattern || ordinary || name == "__consumer_offsets" || name == "__transaction_state")) {
		return name, nil
	}
	q, err := base.InVHost(c, api.Client.Queue, name)
	if err == nil && q.VHost != vhost {
		// The broker has returned the plain topic VHOST.NAME as a stream. An older broker does that even if the virtual
		// host does not exist, so check for the virtual host.
		_, absent := base.CallAPI(c, func(client api.Client) (api.VHost, error) {
			return client.VHost(c.Context, vhost)
		})
		if base.ExitCode(absent) == base.ExitNotFound {
			err = absent
		}
	}
	switch {
	case err == nil && !elsewhere && q.Topic != name && meta.ValidateName(name) == nil:
		return topicIfExists(c, name, q.Topic)
	case err == nil:
		return q.Topic, nil
	case elsewhere && pattern && base.ExitCode(err) == base.ExitNotFound:
		return "", base.Usagef("%q is a pattern, and --vhost needs the name of a queue", name)
	case elsewhere && base.ExitCode(err) == base.ExitNotFound && c.Bool("if-exists"):
		// Return a name that no topic can have, because it contains a slash. The topic name that the queue would
		// normally have might belong to an unrelated topic.
		return vhost + "/" + name, nil
	case strings.HasPrefix(name, "%DLQ%") && base.ExitCode(err) == base.ExitNotFound && !c.Bool("if-exists"):
		// No topic can have this name, so the user meant a dead-letter queue.
		return "", base.ReplaceNotFound(err, base.NoQueue(c, name))
	case elsewhere:
		return "", base.ReplaceNotFound(err, base.NoQueue(c, name))
	case api.HasStatus(err, http.StatusForbidden) && meta.ValidateName(name) != nil:
		return "", err
	}
	return name, nil // The command itself reports an invalid name or a failed connection.
}

// topicIfExists returns name if a topic has that name, and otherwise fallback.
func topicIfExists(c *cli.Context, name, fallback string) (string, error) {
	// With --http the Kafka port may be unreachable, so use the management API's list of queues, which includes plain
	// topics.
	if c.String("http") != "" {
		all, err := base.InVHost(c, api.Client.Queues, "topic")
		if slices.ContainsFunc(all, func(q api.Queue) bool { return q.Topic == name }) {
			return name, nil
		}
		return fallback, err
	}
	topic := name
	err := base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		details, err := adm.ListTopicsWithInternal(ctx, name)
		if errors.Is(details[name].Err, kerr.UnknownTopicOrPartition) {
			topic = fallback
		}
		return err
	})
	return topic, err
}

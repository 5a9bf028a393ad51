package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// A queue is stored in a topic. The two have different names if the queue is in a virtual host other than "/", or if
// its name is not a valid Kafka topic name. Users know only the queue's name, so every command accepts a queue name
// in place of a topic name.

// topicInput says where a command takes the names of topics.
type topicInput struct {
	args       int    // how many of the first arguments are topics
	flag       string // the flag whose values are topics
	partitions bool   // a name may end in :PARTITION
	literal    bool   // a name never stands for a queue
}

const allArgs = math.MaxInt

// topicInputs lists the commands that take topics. It omits the commands of acl and bench, which have their own ways
// to name queues.
var topicInputs = map[string]topicInput{
	"produce":        {args: 1},
	"consume":        {args: allArgs},
	"topic create":   {args: allArgs, literal: true},
	"topic list":     {args: allArgs},
	"topic describe": {args: allArgs},
	"topic alter":    {args: allArgs},
	"topic export":   {args: allArgs},
	"topic empty":    {args: allArgs},
	"topic trim":     {args: allArgs},
	"topic delete":   {args: allArgs},

	"partition list":            {args: allArgs},
	"partition describe":        {args: allArgs, partitions: true},
	"partition reassign":        {args: allArgs, partitions: true},
	"partition elect-leader":    {args: allArgs, partitions: true},
	"partition transfer-leader": {args: allArgs, partitions: true},
	"partition recover":         {args: allArgs, partitions: true},
	"partition rebuild":         {args: allArgs, partitions: true},

	"group list":           {flag: "topic"},
	"group reset-offsets":  {flag: "topic", partitions: true},
	"group delete-offsets": {flag: "topic", partitions: true},
	"txn abort":            {flag: "partition", partitions: true},
	"txn find-hanging":     {args: allArgs, partitions: true},

	"cluster plan":      {flag: "topic"},
	"cluster rebalance": {flag: "topic"},
	"config list":       {flag: "topic"},
	"config describe":   {flag: "topic"},
	"config set":        {flag: "topic"},
	"config unset":      {flag: "topic"},
}

// acceptQueueNames wraps the commands so that they translate queue names to topic names before they run.
func acceptQueueNames(commands []*cli.Command) {
	for path, in := range topicInputs {
		if in.literal {
			continue
		}
		command := &cli.Command{Subcommands: commands}
		for name := range strings.FieldsSeq(path) {
			command = command.Command(name)
		}
		if base.FindFlag(command.Flags, "vhost") == nil {
			command.Flags = append(command.Flags, &cli.StringFlag{
				Name: "vhost", Value: meta.DefaultVHost,
				Usage: "`VHOST` that has the topics or queues",
			})
		}
		action := command.Action
		translated := func(c *cli.Context) error {
			renamed, err := withTopicNames(c, in)
			if err != nil {
				return err
			}
			err = action(renamed)
			if path == "produce" { // Its errors end with the advice on how to continue.
				return err
			}
			return suggestTopic(renamed, in, err)
		}
		command.Action = func(c *cli.Context) error {
			if namesGroups(path, c) {
				return inVHost(in, translated)(c)
			}
			return translated(c)
		}
	}
}

// suggestTopic adds the name of a similar topic to the error about an argument that names no topic.
func suggestTopic(c *cli.Context, in topicInput, err error) error {
	if !errors.Is(err, kerr.UnknownTopicOrPartition) || in.args == 0 {
		return err
	}

	// The suggestion is optional, so it must not delay the error for long.
	var known []string
	_ = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		ctx, cancel := context.WithTimeout(ctx, operations.ControllerWait)
		defer cancel()
		topics, err := adm.ListTopics(ctx)
		known = topics.Names()
		return err
	})

	args := c.Args().Slice()
	for _, arg := range args[:min(len(args), in.args)] {
		name := partitionSuffix.ReplaceAllString(arg, "")
		if hint := base.DidYouMean(name, known); hint != "" && !slices.Contains(known, name) &&
			strings.Contains(err.Error(), name+":") {
			return fmt.Errorf("%w%s", err, hint)
		}
	}
	return err
}

// withTopicNames returns a child context of c in which the arguments and the flag hold topic names instead of
// queue names.
func withTopicNames(c *cli.Context, in topicInput) (*cli.Context, error) {
	if c.Bool("regex") && locatesQueues(c) {
		return nil, base.Usagef("--regex and --vhost cannot be combined: --regex matches the names of topics, and --vhost needs the name of a queue")
	}
	set := flag.NewFlagSet(c.Command.Name, flag.ContinueOnError)
	renamed := cli.NewContext(c.App, set, c)
	renamed.Command = c.Command

	// Without a name, --vhost selects all topics of the virtual host.
	if locatesQueues(c) && !in.namesTopics(c) {
		topics, err := topicsOfVHost(c)
		switch {
		case err != nil:
			return nil, err
		case in.flag == "":
			return renamed, set.Parse(append([]string{"--"}, topics...))
		}
		return renamed, errors.Join(setRepeated(set, in.flag, topics), set.Parse(nil))
	}

	if name := in.flag; name != "" && c.IsSet(name) {
		_, repeated := base.FindFlag(c.Command.Flags, name).(*cli.StringSliceFlag)
		given := []string{c.String(name)}
		if repeated {
			given = c.StringSlice(name)
		}
		topics, err := topicsOfNames(c, given, in.partitions)
		if err != nil {
			return nil, err
		}
		if repeated {
			err = setRepeated(set, name, topics)
		} else {
			set.String(name, "", "")
			err = set.Set(name, topics[0])
		}
		if err != nil {
			return nil, err
		}
	}
	args := c.Args().Slice()
	n := min(len(args), in.args)
	topics, err := topicsOfNames(c, args[:n], in.partitions)
	if err != nil {
		return nil, err
	}
	return renamed, set.Parse(slices.Concat([]string{"--"}, topics, args[n:]))
}

// setRepeated defines a flag that can be repeated, and gives it values.
func setRepeated(set *flag.FlagSet, name string, values []string) error {
	set.Var(cli.NewStringSlice(), name, "")
	return set.Set(name, cli.NewStringSlice(values...).Serialize())
}

var partitionSuffix = regexp.MustCompile(`:[0-9]+(,[0-9]+)*$`)

// topicsOfNames replaces queue names with topic names. If withPartitions is set, a name may end in :PARTITION.
func topicsOfNames(c *cli.Context, names []string, withPartitions bool) ([]string, error) {
	topics := make([]string, len(names))
	for i, name := range names {
		partitions := ""
		if withPartitions {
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
	elsewhere := locatesQueues(c)
	pattern := c.Bool("regex") || operations.IsPattern(name)
	ordinary := meta.ValidateStoredName(name) == nil && !strings.HasPrefix(name, "__")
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
	case err == nil && q.Topic == "": // The virtual host has no name for the topic.
	case err == nil && !elsewhere && q.Topic != name && meta.ValidateStoredName(name) == nil:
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
	case api.HasStatus(err, http.StatusForbidden) && meta.ValidateStoredName(name) != nil:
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

// locatesQueues reports whether the names in a command are those of queues in another virtual host than its own.
func locatesQueues(c *cli.Context) bool {
	return c.String("vhost") != meta.DefaultVHost && base.EnteredVHost(c) == ""
}

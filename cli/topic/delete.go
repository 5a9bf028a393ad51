package topic

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

func topicDeleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Aliases: []string{"rm"}, Usage: "delete topics with all their records", ArgsUsage: "TOPIC...",
		Description: `Deleting the topic of a queue deletes the queue and its messages. A quoted pattern, or a
regular expression with --regex, deletes every matching topic except internal ones.

` + base.RemovalHelp + ` Patterns are an exception: in a script, they require --yes.

Examples:
  balsa topic delete orders
  balsa topic delete orders --if-exists
  balsa topic delete 'test-*' --dry-run`,
		Flags: base.ClientFlags(base.RemovalFlags(&cli.BoolFlag{
			Name: "if-exists", Usage: "succeed even if a topic does not exist",
		}, base.RegexFlag())...),
		Action: topicDelete,
	}
}

// deletedTopic is the result of topic delete for one topic.
type deletedTopic struct {
	Topic  string                 `json:"topic"`
	Status string                 `json:"status"`
	Queue  *operations.TopicQueue `json:"queue,omitempty"`
	base.Contents
	err error
}

func (t deletedTopic) line() string {
	if t.Queue == nil || t.Queue.Stream() {
		return t.Topic + ": " + t.Status + t.Text()
	}
	return fmt.Sprintf("%s: %s, and with it %s%s", t.Topic, t.Status, queueText(t.Queue), t.Text())
}

// queueText describes a queue for messages, such as "queue jobs" or "stream events of virtual host shop".
func queueText(q *operations.TopicQueue) string {
	text := "queue " + q.Name
	if q.Stream() {
		text = "stream " + q.Name
	}
	if q.VHost != meta.DefaultVHost {
		text += " of virtual host " + q.VHost
	}
	return text
}

func topicDelete(c *cli.Context) error {
	args := c.Args().Slice()
	names, err := operations.NewTopicSelector(args, c.Bool("regex"))
	if err != nil {
		return err
	}
	var plan []deletedTopic
	look := func() (err error) {
		plan, err = planDeletions(c, names)
		return err
	}
	ok := true
	if base.ShouldPrompt(c) {
		ok, err = base.ConfirmPreview(c, func() (base.Preview, error) {
			err := look()
			return deletionPreview(plan), err
		})
	} else {
		err = look()
	}
	if base.ExitCode(err) == base.ExitNotFound && c.Bool("if-exists") {
		return printDeletions(c, nil)
	}
	if err != nil || !ok {
		return err
	}
	if c.Bool("dry-run") {
		return errors.Join(checkDeletions(c, plan), printDeletions(c, plan))
	}
	if names.HasPatterns() && !base.ShouldPrompt(c) {
		effect := selectedTopicsText(plannedTopics(plan), "would be deleted with all records")
		if ok, err := base.RequireConsent(c, effect); !ok {
			return err
		}
	}
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		answers, err := inRequests(plannedTopics(plan), topicsPerRequest,
			func(part []string) (kadm.DeleteTopicResponses, error) { return adm.DeleteTopics(ctx, part...) })
		if err != nil {
			if len(answers) == 0 {
				return err
			}
			// The error stands for the topics without a response.
			plan = slices.DeleteFunc(plan, func(t deletedTopic) bool { _, ok := answers[t.Topic]; return !ok })
		}
		for i := range plan {
			t := &plan[i]
			a, answered := answers[t.Topic]
			t.Status, t.err = "deleted", nil
			if !answered {
				t.err = fmt.Errorf("%s: the broker did not answer for this topic", t.Topic)
			} else if a.Err != nil {
				t.err = operations.BrokerError(t.Topic, a.Err, a.ErrMessage)
			}
		}
		return errors.Join(err, printDeletions(c, plan))
	})
}

// checkDeletions asks the broker about each topic of a plan, and records the deletions that it would refuse.
func checkDeletions(c *cli.Context, plan []deletedTopic) error {
	return base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		for i := range plan {
			t := &plan[i]
			if t.err != nil {
				continue
			}
			if err := adm.API().CheckDeletion(ctx, api.DeletableTopic, "", t.Topic); err != nil {
				t.Status, t.err = "would not be deleted", fmt.Errorf("%s: %w", t.Topic, err)
			}
		}
		return nil
	})
}

func plannedTopics(plan []deletedTopic) (topics []string) {
	for _, t := range plan {
		topics = append(topics, t.Topic)
	}
	return topics
}

func deletionPreview(plan []deletedTopic) (p base.Preview) {
	for _, t := range plan {
		if !errors.Is(t.err, kerr.UnknownTopicOrPartition) {
			p.Lines = append(p.Lines, t.line())
			t.AddTo(&p.Scope, t.Topic)
		}
	}
	return p
}

// planDeletions applies planDeletion to all selected topics.
func planDeletions(c *cli.Context, names *operations.TopicSelector) (plan []deletedTopic, err error) {
	err = base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		topics, err := names.Resolve(ctx, adm.Kafka)
		if err != nil {
			return err
		}
		for part := range slices.Chunk(slices.Compact(slices.Sorted(slices.Values(topics))), topicsPerRequest) {
			planned, err := planDeletion(ctx, adm, part)
			if err != nil {
				return err
			}
			plan = append(plan, planned...)
		}
		return nil
	})
	return plan, err
}

// planDeletion describes the topics to be deleted, sorted by name. It omits record and message counts that are not
// available within sizeTimeout, so that a broken topic can still be deleted.
func planDeletion(ctx context.Context, adm operations.Client, topics []string) ([]deletedTopic, error) {
	details, err := adm.ListTopicsWithInternal(ctx, topics...)
	if _, refused := errors.AsType[*kadm.AuthError](err); refused { // The deletion reports which topics are denied.
		details, err = kadm.TopicDetails{}, nil
		for _, name := range topics {
			details[name] = kadm.TopicDetail{Topic: name, Err: kerr.TopicAuthorizationFailed}
		}
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, sizeTimeout)
	defer cancel()
	queues, _ := operations.QueuesOfTopics(ctx, adm, topics...)
	refusals := registryRefusals(ctx, adm, topics)
	shares := operations.SharesOfTopics(ctx, adm, queues, topics...)
	messages := queueMessages(ctx, adm, queues)
	starts, _ := adm.ListStartOffsets(ctx, topics...)
	ends, _ := adm.ListEndOffsets(ctx, topics...)
	var plan []deletedTopic
	for _, d := range details.Sorted() {
		t := deletedTopic{
			Topic: d.Topic, Status: "would be deleted", Queue: queues[d.Topic],
			ID: d.ID.String(),
		}
		switch {
		case d.Err != nil:
			t.err = operations.BrokerError(d.Topic, d.Err, "")
		case refusals[d.Topic] != nil:
			t.Status, t.err = "cannot be deleted, because it holds the schema registry", refusals[d.Topic]
		case t.Queue != nil && !t.Queue.Stream():
			t.Messages = messages[d.Topic]
		default:
			t.Records = recordsOf(d, starts, ends)
			t.Shares = shares[d.Topic]
		}
		plan = append(plan, t)
	}
	return plan, nil
}

// queueMessages counts the messages in queues, by topic.
func queueMessages(ctx context.Context, adm operations.Client, queues map[string]*operations.TopicQueue) map[string]*int64 {
	if len(queues) == 0 {
		return nil
	}
	const columns = "topic,messages_ready,messages_delayed,messages_unacknowledged"
	// The counts are optional.
	all, _ := operations.ListQueues[api.Queue](ctx, adm, columns, base.SortedKeys(queues))
	counts := map[string]*int64{}
	for _, q := range all {
		counts[q.Topic] = new(q.Waiting() + base.OrZero(q.Held))
	}
	return counts
}

// recordsOf returns the number of offsets in a topic, or nil if a partition did not report its offsets.
func recordsOf(d kadm.TopicDetail, starts, ends kadm.ListedOffsets) *int64 {
	if records := operations.RecordsBetween(starts, ends, d.Topic); records != operations.Unknown {
		return &records
	}
	return nil
}

func printDeletions(c *cli.Context, plan []deletedTopic) error {
	var failures []error
	done := []deletedTopic{}
	for _, t := range plan {
		absent := errors.Is(t.err, kerr.UnknownTopicOrPartition) || errors.Is(t.err, kerr.InvalidTopicException)
		switch {
		case absent && c.Bool("if-exists"):
			done = append(done, deletedTopic{Topic: t.Topic, Status: "not there"})
		case t.err != nil:
			failures = append(failures, t.err)
		default:
			done = append(done, t)
		}
	}
	return errors.Join(append(failures, base.ShowLines(c, done, deletedTopic.line))...)
}

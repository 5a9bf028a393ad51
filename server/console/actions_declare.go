package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// declareActions create and delete queues and exchanges.
func declareActions() []*action {
	return []*action{
		{
			name: "declare-queue", section: "queues", title: "Declare a queue", verb: "Declare", prepare: declareQueue,
			fields: []field{
				vhostParam,
				{name: "queue", label: "Name", required: true, isName: true},
				{
					name: "type", label: "Type", choices: []string{"default", "classic", "quorum", "stream"},
					help: "A stream is a topic: it keeps messages after they were read.",
				},
				{
					name: "durability", label: "Durability", choices: []string{"durable", "transient"},
					help: "A transient queue has one replica, and is deleted when that broker restarts.",
				},
				argumentsField("x-message-ttl=60000, x-max-length=1000 or x-dead-letter-exchange=failures"),
			},
		},
		{
			name: "purge-queue", section: "queues", title: "Purge a queue", verb: "Purge", danger: true, prepare: purgeQueue,
			fields: []field{queueParam, vhostParam},
		},
		{
			name: "pause-queue", section: "queues", title: "Pause a queue", verb: "Pause", prepare: pauseQueue(true),
			fields: []field{queueParam, vhostParam},
		},
		{
			name: "resume-queue", section: "queues", title: "Resume a queue", verb: "Resume",
			prepare: pauseQueue(false), fields: []field{queueParam, vhostParam},
		},
		{
			name: "grow-queue", section: "queues", title: "Add partitions to a queue", verb: "Add", prepare: growQueue,
			fields: []field{queueParam, vhostParam, {
				name: "partitions", label: "Partitions in total", required: true,
				help: "If the queue orders by key or drops duplicates, a multiple of the partitions that it has.",
			}},
		},
		{
			name: "rewind-queue", section: "queues", title: "Rewind a queue", verb: "Rewind", prepare: rewindQueue,
			fields: []field{queueParam, vhostParam, {
				name: "since", label: "Since", required: true,
				help: "A time: 2024-05-01 12:00 (UTC), or 2h for two hours ago. The queue must retain its messages.",
			}},
		},
		{
			name: "delete-queue", section: "queues", title: "Delete a queue", verb: "Delete", danger: true, prepare: deleteQueue,
			fields: []field{queueParam, vhostParam},
		},
		{
			name: "declare-exchange", section: "queues", list: "exchanges", title: "Declare an exchange", verb: "Declare", prepare: declareExchange,
			fields: []field{
				vhostParam,
				{name: "exchange", label: "Name", required: true, isName: true},
				{
					name: "type", label: "Type",
					choices: []string{
						"direct", "topic", "fanout", "headers", meta.HashExchange, meta.RandomExchange, meta.DelayedExchange,
					},
					help: "direct compares the routing key, topic matches it with patterns, fanout copies to every binding, and headers compares headers.",
				},
				{name: "internal", label: "Internal", choices: []string{"no", "yes"}, help: "Only other exchanges can send to an internal exchange."},
				argumentsField("alternate-exchange=unrouted"),
			},
		},
		{
			name: "delete-exchange", section: "queues", list: "exchanges", title: "Delete an exchange", verb: "Delete", danger: true,
			prepare: deleteExchange, fields: []field{exchangeParam, vhostParam},
		},
	}
}

// inVHost returns the phrase " in the virtual host NAME" for use in a sentence, or "" for the default virtual host.
func inVHost(vhost string) string {
	if vhost == "/" {
		return ""
	}
	return " in the virtual host " + humanize.Name(vhost)
}

// nameOf returns the value of a field that names a new object. The value must not be blank.
func nameOf(in url.Values, field string) (string, error) {
	name := in.Get(field)
	if strings.TrimSpace(name) == "" {
		return "", invalidField(field, "the field %s is empty", field)
	}
	return name, nil
}

// declare fills in the remaining fields of c, a Change that declares a queue or an exchange. The kind is "queue" or
// "exchange".
func (v *visit) declare(c *Change, kind, vhost string, d api.Declaration) (*Change, error) {
	if err := operations.CheckDeclaration(v.ctx, v.adm.API(), kind, vhost, d); err != nil {
		return nil, missingVHost(err, vhost)
	}

	name, send := d.Name, v.adm.API().DeclareQueue
	if kind == "exchange" {
		send = v.adm.API().DeclareExchange
	}
	done := fmt.Sprintf("The %s %s was declared.", kind, humanize.Name(name))
	if v.adm.API().Get(v.ctx, api.Path(kind+"s", vhost, name), nil) == nil {
		c.Says += " It exists already with this declaration, so nothing changes."
		done = fmt.Sprintf("The %s %s exists already with this declaration.", kind, humanize.Name(name))
	}
	c.back = link(kind, "vhost", vhost, kind, name)
	c.do = func() (string, error) {
		_, err := send(v.ctx, vhost, d)
		return done, missingVHost(err, vhost)
	}
	return c, nil
}

func declareQueue(v *visit, in url.Values) (*Change, error) {
	vhost := vhostOf(in)
	name, err := nameOf(in, "queue")
	arguments, flags, other := argumentsOf(in)
	if err := cmp.Or(err, other); err != nil {
		return nil, err
	}
	what := in.Get("durability") + " queue"
	if kind := in.Get("type"); kind != "default" {
		if given, ok := arguments["x-queue-type"]; ok && given != kind {
			return nil, operations.Invalid("the type is %s, but the argument x-queue-type is %v", kind, given)
		}
		arguments["x-queue-type"], flags = kind, append(flags, "--argument", "x-queue-type="+kind)
		what = in.Get("durability") + " " + kind + " queue"
	}
	durable := in.Get("durability") == "durable"
	if !durable {
		flags = append(flags, "--transient")
	}
	c := &Change{
		Says:    fmt.Sprintf("Declare the %s %s%s.", what, humanize.Name(name), inVHost(vhost)),
		Command: v.command("queue declare", []string{name}, append(vhostFlags(vhost), flags...)...),
	}
	c.argumentRows(arguments, queueNoEffect(name, arguments))
	c.warn(v.deadLetterWarning(vhost, QueueRow{Name: name, Durable: durable, Arguments: arguments}))
	return v.declare(c, "queue", vhost, api.Declaration{Name: name, Durable: durable, Arguments: arguments})
}

// queueNoEffect lists the arguments that would have no effect on a new queue, including misspelled ones.
func queueNoEffect(name string, arguments map[string]any) []string {
	q := &meta.Queue{Name: name, Stream: arguments["x-queue-type"] == "stream", Arguments: maps.Clone(arguments)}
	for key, value := range arguments {
		if number, isNumber := value.(json.Number); isNumber {
			if whole, err := number.Int64(); err == nil {
				q.Arguments[key] = whole
			}
		}
	}
	return new(meta.Image).NoEffect(&meta.Topic{Queue: q})
}

func declareExchange(v *visit, in url.Values) (*Change, error) {
	vhost, kind, internal := vhostOf(in), in.Get("type"), in.Get("internal") == "yes"
	name, err := nameOf(in, "exchange")
	arguments, flags, other := argumentsOf(in)
	if err := cmp.Or(err, other); err != nil {
		return nil, err
	}
	flags = append(flagsOf(in, "type"), flags...)
	what := kind + " exchange"
	if internal {
		what, flags = "internal "+what, append(flags, "--internal")
	}
	c := &Change{
		Says:    fmt.Sprintf("Declare the %s %s%s.", what, humanize.Name(name), inVHost(vhost)),
		Command: v.command("exchange declare", []string{name}, append(vhostFlags(vhost), flags...)...),
	}
	c.argumentRows(arguments, meta.ExchangeNoEffect(kind, arguments))
	d := api.Declaration{Name: name, Type: kind, Durable: true, Internal: internal, Arguments: arguments}
	return v.declare(c, "exchange", vhost, d)
}

// messagesText returns a text such as "1,200 messages". The count is unknown while the queue has no leader.
func (q QueueRow) messagesText(n int64) string {
	if q.State != "running" {
		return "an unknown number of messages"
	}
	return pluralText(int(n), "message")
}

// known returns a count of the queue's messages, or operations.Unknown while the queue has no leader.
func (q QueueRow) known(n int64) int64 {
	if q.State != "running" {
		return operations.Unknown
	}
	return n
}

func purgeQueue(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("queue")
	q, err := v.queue(vhost, name)
	if err != nil {
		return nil, err
	}
	if q.Ready == nil {
		return nil, operations.Invalid("%s is a stream, which cannot be purged; empty its topic %s instead", humanize.Name(name), q.Topic)
	}
	messages := q.messagesText(*q.Ready + orZero(q.Delayed))
	says := fmt.Sprintf("Remove %s from the queue %s%s.", messages, humanize.Name(name), inVHost(vhost))
	if held := orZero(q.Held); held > 0 {
		says += " Consumers keep " + pluralText(int(held), "unacknowledged message") + "."
	}
	c := &Change{
		Says: says + " This cannot be undone.", Command: v.command("queue purge", []string{name}, vhostFlags(vhost)...),
		back: link("queue", "vhost", vhost, "queue", name),
		do: func() (string, error) {
			n, err := v.adm.API().PurgeQueue(v.ctx, vhost, name)
			removed := pluralText(int(orZero(n)), "message")
			done := fmt.Sprintf("Removed %s from the queue %s.", removed, humanize.Name(name))
			return done, missingIn(err, vhost, "queue", name)
		},
	}
	c.deletes(q.known(*q.Ready + orZero(q.Delayed)))
	return c, nil
}

// pauseQueue returns the action that suspends or resumes the deliveries of a queue.
func pauseQueue(paused bool) func(*visit, url.Values) (*Change, error) {
	command, says, done := "queue resume", "Deliver the messages of the queue %s%s again.", "Resumed the queue %s."
	if paused {
		command, done = "queue pause", "Paused the queue %s."
		says = "Deliver no messages of the queue %s%s until it is resumed. " +
			"It still accepts messages, and they can expire."
	}
	return func(v *visit, in url.Values) (*Change, error) {
		vhost, name := vhostOf(in), in.Get("queue")
		q, err := v.queue(vhost, name)
		if err != nil {
			return nil, err
		}
		if q.Ready == nil {
			return nil, operations.Invalid("%s is a stream, which cannot be paused", humanize.Name(name))
		}

		return &Change{
			Says:    fmt.Sprintf(says, humanize.Name(name), inVHost(vhost)),
			Command: v.command(command, []string{name}, vhostFlags(vhost)...),
			back:    link("queue", "vhost", vhost, "queue", name),
			do: func() (string, error) {
				err := v.adm.API().PauseQueue(v.ctx, vhost, name, paused)
				return fmt.Sprintf(done, humanize.Name(name)), missingIn(err, vhost, "queue", name)
			},
		}, nil
	}
}

// lossText says what is lost when a queue is deleted.
func (q QueueRow) lossText() string {
	if q.Ready == nil {
		if q.Total != nil {
			return "all records of its topic " + q.Topic + " (up to " + countText(float64(*q.Total)) + ")"
		}
		return "all records of its topic " + q.Topic
	}
	return q.messagesText(q.length())
}

// consumersText warns that deleting the queue cancels its consumers. The text is empty or begins with a space.
func (q QueueRow) consumersText() string {
	if orZero(q.Consumers) == 0 {
		return ""
	}
	return " This cancels " + pluralText(int(*q.Consumers), "consumer") + "."
}

func deleteQueue(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("queue")
	q, err := v.queue(vhost, name)
	if err != nil {
		return nil, err
	}
	if q.Declared != nil && !*q.Declared {
		return nil, operations.Invalid("%s is a Kafka topic, not a declared queue; delete it on its own page", q.Topic)
	}
	if err := v.adm.API().CheckDeletion(v.ctx, api.DeletableQueue, vhost, name); err != nil {
		return nil, err
	}

	what := humanize.Name(name) + inVHost(vhost)
	c := &Change{
		Says:    fmt.Sprintf("Delete the queue %s with %s.%s This cannot be undone.", what, q.lossText(), q.consumersText()),
		Command: v.command("queue delete", []string{name}, vhostFlags(vhost)...), back: link("queues", "vhost", vhost),
		do: func() (string, error) {
			_, err := v.adm.API().DeleteQueue(v.ctx, vhost, name, api.Conditions{})
			return fmt.Sprintf("The queue %s was deleted with %s.", what, q.lossText()), missingIn(err, vhost, "queue", name)
		},
	}
	c.deletes(q.known(max(q.length(), orZero(q.Total))))
	if q.Ready == nil {
		c.endsShares(operations.SharesOfStream(v.ctx, v.adm.API(), vhost, name))
	}
	return c, nil
}

func deleteExchange(v *visit, in url.Values) (*Change, error) {
	vhost, name := vhostOf(in), in.Get("exchange")
	from, to, err := operations.ExchangeBindings(v.ctx, v.adm.API(), vhost, name)
	if err != nil {
		return nil, missingIn(err, vhost, "exchange", name)
	}
	bindings := slices.Concat(from, to)
	what := humanize.Name(name) + inVHost(vhost) + " with " + pluralText(len(bindings), "binding")
	c := &Change{
		Says:    "Delete the exchange " + what + ". Publishing to it fails from then on. Queues keep their messages.",
		Command: v.command("exchange delete", []string{name}, vhostFlags(vhost)...), back: link("exchanges", "vhost", vhost),
		Columns: []string{"From the exchange", "To", "Routing key"},
		do: func() (string, error) {
			err := v.adm.API().DeleteExchange(v.ctx, vhost, name, api.Conditions{})
			return "Deleted the exchange " + what + ".", missingIn(err, vhost, "exchange", name)
		},
	}
	for _, b := range bindings {
		c.row(b.Source, b.TargetType+" "+b.Target, b.Key)
	}
	c.Warnings = v.deadLetterUsers(vhost, name)
	return c, nil
}

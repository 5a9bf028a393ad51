package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/queue"
)

func queueTraceCommand() *cli.Command {
	return &cli.Command{
		Name: "trace", Usage: "tell what happened to messages: who got them, and what became of them", ArgsUsage: "QUEUE",
		Description: "The flags choose the messages as for balsa queue find. " + settledHelp + " The page `queue-messages` of the manual lists the events.\n\n" +
			"Examples:\n" +
			"  balsa queue trace orders --message-id order-7\n" +
			"  balsa queue trace orders --offset 1234 -o json\n" +
			"  balsa topic alter orders -c retention.ms=7d      keeps a week of history",
		Flags:  searchFlags(10),
		Action: func(c *cli.Context) error { return searchQueue(c, "trace", 100, printTraces) },
	}
}

func printTraces(w io.Writer, found []foundRow) error {
	for i, f := range found {
		if i > 0 {
			fmt.Fprintln(w)
		}
		fmt.Fprintf(w, "partition %d, offset %d, message ID %s, key %s: %s\n", f.Partition, f.Offset, shortText(f.messageID(), ""), shortText(f.Key, f.KeyEncoding), f.State)
		var rows [][]string
		for _, e := range f.Events {
			rows = append(rows, []string{millisText(e.Time), e.What, eventText(&e)})
		}
		if err := printTable(w, []string{"TIME", "EVENT", "DETAILS"}, rows); err != nil {
			return err
		}
		if !f.Complete {
			fmt.Fprintln(w, "Later events are missing: the trace has reached a limit, or retention has just deleted the message.")
		}
	}
	return nil
}

// eventReasons explains the reasons that do not explain themselves.
var eventReasons = map[string]string{
	"consumer_gone":  "the consumer or its connection has ended",
	"broker_gone":    "the consumer's broker has ended, or lost its session",
	"broker_silent":  "the consumer's broker was cut off",
	"recovery":       "the queue was recovered",
	"dead_letter":    "it was passed to the dead-letter exchange",
	"key":            "for an older message with its key",
	"decision":       "for the decision of its sender",
	"decided":        "it was rolled back, or it is a decision that was carried out",
	"purged":         "by a purge or a redrive",
	"filtered":       "the queue's filter does not take it",
	"maxlen":         "the queue was too long",
	"delivery_limit": "it has failed too often",
	"unanswered":     "its sender has not answered",
}

func eventText(e *queue.Event) string {
	var parts []string
	if e.Consumer != nil && (e.What == "delivered" || e.What == "repeated") {
		parts = append(parts, fmt.Sprintf("delivery %d to %s", e.Delivery, holderText(e.Consumer)))
	}
	if e.What == "failed" {
		parts = append(parts, fmt.Sprintf("failure %d", e.Failures))
	}
	if e.Question > 0 {
		parts = append(parts, fmt.Sprintf("question %d to its sender", e.Question))
	}
	if e.Offset > 0 {
		parts = append(parts, fmt.Sprintf("to offset %d", e.Offset))
	}
	if e.Until > 0 {
		parts = append(parts, "until "+millisText(e.Until))
	}
	if text, ok := eventReasons[e.Reason]; ok {
		parts = append(parts, text)
	} else if e.Reason != "" {
		parts = append(parts, e.Reason)
	}
	return strings.Join(parts, ", ")
}

// holderText names a consumer as well as its broker remembers it.
func holderText(h *queue.Holder) string {
	text := fmt.Sprintf("consumer #%d", h.ID)
	if h.Get {
		text = "basic.get"
	} else if h.Tag != "" {
		text = "consumer " + printable(h.Tag)
	}
	text += fmt.Sprintf(" at broker %d", h.Broker)
	from, _, _ := strings.Cut(h.Connection, " -> ")
	for _, part := range [][2]string{{", user ", h.User}, {", from ", from}, {", connection ", h.Label}} {
		if part[1] != "" {
			text += part[0] + printable(part[1])
		}
	}
	return text
}

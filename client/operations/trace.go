package operations

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
)

// eventReasons has a text for each reason that is not self-explanatory.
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
	"filtered":       "the queue's filter does not match it",
	"duplicate":      "the queue had received its ID before",
	"maxlen":         "the queue was too long",
	"delivery_limit": "it has failed too often",
	"unanswered":     "its sender has not answered",
}

// EventText describes the details of an event in the history of a message.
func EventText(e *api.TraceEvent) string {
	var parts []string
	if e.Consumer != nil && (e.What == "delivered" || e.What == "repeated") {
		parts = append(parts, fmt.Sprintf("delivery %d to %s", e.Delivery, consumerText(e.Consumer)))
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
		parts = append(parts, "until "+MillisText(e.Until))
	}
	if text, ok := eventReasons[e.Reason]; ok {
		parts = append(parts, text)
	} else if e.Reason != "" {
		parts = append(parts, e.Reason)
	}
	return strings.Join(parts, ", ")
}

// consumerText describes a consumer with the details that its broker still remembers.
func consumerText(h *api.TraceConsumer) string {
	text := fmt.Sprintf("consumer #%d", h.ID)
	if h.Get {
		text = "basic.get"
	} else if h.Tag != "" {
		text = "consumer " + Printable(h.Tag)
	}
	text += fmt.Sprintf(" at broker %d", h.Broker)
	from, _, _ := strings.Cut(h.Connection, " -> ")
	for _, part := range [][2]string{{", user ", h.User}, {", from ", from}, {", connection ", h.Label}} {
		if part[1] != "" {
			text += part[0] + Printable(part[1])
		}
	}
	return text
}

// Printable escapes the characters that a terminal cannot show.
func Printable(s string) string {
	quoted := strconv.Quote(s)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`)
}

// MillisText formats Unix milliseconds as a time in UTC.
func MillisText(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z") }

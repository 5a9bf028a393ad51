package operations

import (
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/holdup"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// maxHeldNamed limits the queues, and the clients, that a finding names.
const maxHeldNamed = 3

// holdupText explains a reason.
type holdupText struct {
	means   string
	step    string // what to do
	command string // the subcommand for that step
}

var holdupTexts = map[holdup.Reason]holdupText{
	holdup.NoLeader: {
		"Writes wait for a partition that has no leader.",
		"start the brokers that have its replicas", "partition list",
	},
	holdup.NotInSync: {
		"Writes wait or fail, because fewer replicas than min.insync.replicas are in sync.",
		"start the missing brokers, or lower that setting", "partition list",
	},
	holdup.DiskFull: {
		"Writes wait or fail, because a disk is full.",
		"find what is large, and free some space", "partition list",
	},
	holdup.NotStored: {
		"Writes wait for a leader that does not answer, or cannot commit them.",
		"check the disks and the links of the leader and its followers", "partition list",
	},
	holdup.NotForwarded: {
		"Dead-lettered or forwarded messages wait, because their target is missing or refuses them.",
		"see the reason, and repair the target", "queue describe QUEUE",
	},
	holdup.Memory: {
		"Each has used its share of the broker's memory, and is slowed down.",
		"fix any other problem first, then add memory or reduce the traffic", "top",
	},
	holdup.NotReading: {
		"Deliveries wait, because the client does not read its socket or keeps its window closed.",
		"find the application, and restart it unless it pauses on purpose", "connection list",
	},
	holdup.Refused: {
		"The broker has no memory for more connections, consumers or stored state, and refuses them.",
		"add memory, empty long queues, or close idle clients", "connection list",
	},
	holdup.StateFull: {
		"Stored state has filled its memory, so new topics, queues, bindings, groups and producers are refused.",
		"delete what is not needed, or add memory", "topic list",
	},
}

// HoldupFindings explains each group of holdups. They are warnings: it is still safe to restart brokers. The function
// command is that of Status.Diagnose.
func HoldupFindings(all []api.Holdups, command func(string) string) (found []Finding) {
	for _, g := range all {
		f := Finding{Warning: true}
		means := "The reason is " + humanize.Name(g.Reason) + "." // from a newer broker
		if text, known := holdupTexts[holdup.Reason(g.Reason)]; known {
			means = text.means
			f.Next = []string{text.step + ": " + command(text.command)}
		}
		if g.Detail != "" {
			means += " " + g.Detail
		}

		f.Says = fmt.Sprintf("%s held back on %s, for %s. %s%s%s",
			heldSubject(&g), BrokersText(g.Brokers), seconds(g.Seconds), means,
			heldNames("Queues and topics", g.Queues, g.QueueCount), heldNames("Clients", g.Clients, g.ClientCount))
		found = append(found, f)
	}
	return found
}

// heldSubject returns a text such as "1 queue or topic and 2 clients are".
func heldSubject(g *api.Holdups) string {
	var parts []string
	if g.QueueCount == 1 {
		parts = append(parts, "1 queue or topic")
	} else if g.QueueCount > 1 {
		parts = append(parts, fmt.Sprintf("%d queues or topics", g.QueueCount))
	}
	if g.ClientCount > 0 {
		parts = append(parts, humanize.Plural(g.ClientCount, "client"))
	}

	switch g.QueueCount + g.ClientCount {
	case 0:
		return "Requests are"
	case 1:
		return parts[0] + " is"
	}
	return strings.Join(parts, " and ") + " are"
}

// heldNames returns a sentence with the first names of a list, or nothing if the list is empty.
func heldNames(title string, list []api.Held, count int) string {
	var names []string
	for _, h := range list[:min(len(list), maxHeldNamed)] {
		name := humanize.Name(h.Name)
		if h.VHost != "" && h.VHost != meta.DefaultVHost {
			name += " (" + humanize.Name(h.VHost) + ")"
		}
		names = append(names, name)
	}

	switch rest := count - len(names); {
	case len(names) == 0:
		return ""
	case rest > 0:
		return fmt.Sprintf(" %s: %s and %d more.", title, strings.Join(names, ", "), rest)
	}
	return fmt.Sprintf(" %s: %s.", title, strings.Join(names, ", "))
}

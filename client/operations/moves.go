package operations

import (
	"fmt"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/boolean"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// MoveVerdict says what a complete move allows. It returns "" for any other.
func MoveVerdict(m *api.Move) string {
	switch {
	case m.State != api.MoveComplete:
		return ""
	case m.Back:
		return "The queues in this cluster are empty, and the mirror can be deleted."
	case m.FromVHost != "":
		return fmt.Sprintf("The source's virtual host %s has no clients and no messages left, and can be turned off.",
			humanize.Name(m.FromVHost))
	}
	return "The source has no clients and no messages left, and can be turned off."
}

// MoveProgress summarizes how far a move has come.
func MoveProgress(m *api.Move) string {
	done, unknown := 0, 0
	for _, q := range m.Queues {
		done += boolean.Number[int](q.State == api.QueueMoved)
		unknown += boolean.Number[int](q.Left == nil)
	}

	text := fmt.Sprintf("%d of %s moved, %s left", done, humanize.Plural(m.QueueCount, "queue"),
		humanize.Plural(int(m.Left), "message"))
	if unknown > 0 {
		text += ", and an unknown number in " + humanize.Plural(unknown, "queue")
	}
	return text
}

// MoveContents summarizes what a new move has found.
func MoveContents(r *api.MoveReport) string {
	return fmt.Sprintf("%s with %s from %s", humanize.Plural(r.Queues, "queue"),
		humanize.Plural(int(r.Messages), "message"), r.Source)
}

// MoveBackEffect describes the reversal of a move.
const MoveBackEffect = "all messages in the mirror's queues move to the source, including those published here"

// MoveDeletionEffect describes the deletion of a move that is not complete.
const MoveDeletionEffect = "the mirror is not complete, so messages stay where they are now"

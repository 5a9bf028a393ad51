package controller

import (
	"fmt"
	"sync"

	"github.com/balsa-broker/balsa/cluster/meta"
)

// deletions remembers recently deleted topics, so that a late retry of CreateTopic does not recreate a deleted topic.
// Each member keeps its own list in memory, because adding the list to the image would change the format and prevent
// downgrades.
type deletions struct {
	mu sync.Mutex // guards the fields below
	// When the set recent is full, it replaces the set earlier.
	recent, earlier map[meta.TopicID]bool
}

// maxDeletions is how many deleted topics a member remembers at least.
const maxDeletions = 20_000

// note remembers the topics that a command deletes.
func (d *deletions) note(cmd meta.Command) {
	switch cmd := cmd.(type) {
	case meta.DeleteTopic:
		d.add(cmd.ID)
	case meta.DeleteTopics:
		for _, id := range cmd.DeletedTopics() {
			d.add(id)
		}
	case meta.Sequence:
		for _, inner := range cmd.Commands {
			d.note(inner)
		}
	}
}

func (d *deletions) add(id meta.TopicID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.recent == nil || len(d.recent) == maxDeletions {
		d.recent, d.earlier = map[meta.TopicID]bool{}, d.recent
	}
	d.recent[id] = true
}

// check rejects a command that would create a deleted topic again. It returns nil for all other commands.
func (d *deletions) check(cmd meta.Command) *meta.Error {
	create, ok := cmd.(meta.CreateTopic)
	if !ok {
		return nil
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.recent[create.ID] && !d.earlier[create.ID] {
		return nil
	}
	message := fmt.Sprintf("topic %s was created by this request, and deleted since", create.Name)
	return &meta.Error{Code: meta.ErrInvalid.Code, Message: message}
}

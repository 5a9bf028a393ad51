package queue

import (
	"slices"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/queue/message"
	"github.com/balsa-broker/balsa/queue/router"
)

// reroute handles a batch whose queue was deleted while the batch was on its way. If a queue of the same name exists again, the messages are routed
// again, and it gets those that its bindings select. The other targets of a message have their copies already. Every message is confirmed in the end.
func (p *pipe) reroute(out *outgoing) {
	img := p.s.node.Image()
	successor := p.successor(img)
	if successor == nil {
		out.confirm(nil)
		return
	}
	var confirmers []Confirmer
	for _, r := range out.runs {
		confirmers = append(confirmers, slices.Repeat([]Confirmer{r.c}, r.count)...)
	}
	parser, next := message.Parser{Queue: successor.Queue.Name}, 0
	err := record.ForEach(out.batch, record.Limits{}, func(r *record.Record) bool {
		m, c, tag := parser.Parse(r), confirmers[next], out.tags[next]
		next++
		to, _ := router.RouteLetter(img, successor.Queue.VHost, &m, nil) // an exchange that is gone selects nothing
		to = slices.DeleteFunc(to, func(t router.Target) bool { return t.Topic != successor })
		if len(to) == 0 {
			c.Confirmed([]uint64{tag}, nil)
			return true
		}
		m.Delayed = out.flags&appendDelayed != 0
		p.s.send(to, &m, c, tag)
		return true
	})
	for ; next < len(confirmers); next++ {
		confirmers[next].Confirmed(out.tags[next:next+1], err)
	}
}

// successor returns the queue that has taken the name of the pipe's queue, if it can store the same messages.
func (p *pipe) successor(img *meta.Image) *meta.Topic {
	old := p.queue
	if old == nil {
		return nil
	}
	t := img.Queue(old.VHost, old.Name)
	if t == nil || t.ID == p.key.Topic || t.Queue == nil || t.Queue.Stream != old.Stream || t.Queue.Forwards() || old.Forwards() {
		return nil
	}
	return t
}

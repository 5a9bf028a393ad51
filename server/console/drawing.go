package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
)

// The dimensions of the routing diagram, in pixels. Exchanges are in the left column, and queues in the right one.
const (
	boxWidth, boxHeight = 230, 46
	rowHeight           = 62
	exchangeX, queueX   = 60, 590
	drawingWidth        = queueX + boxWidth + 60
	maxBoxes            = 30 // in each column
	labelRunes          = 27
)

// drawing is the diagram of which exchanges route to which queues.
type drawing struct {
	Width, Height int
	Boxes         []*box
	Arrows        []arrow
	LeftOut       int // the number of bindings that did not fit
}

type box struct {
	X, Y                      int
	Class, Name, Label, Below string
	Link                      string
}

type arrow struct {
	Path, Class, Title, Label string
	LabelX, LabelY            int
}

// Drawing lays out the queues of the page that have a binding or take part in dead-lettering. It returns nil if there
// are none.
func (out *Queues) Drawing() *drawing {
	l := layout{of: out, Width: drawingWidth, exchanges: map[string]*box{}, queues: map[string]*box{}}
	type pair struct{ from, to *box }
	keys := map[pair][]string{}
	var pairs []pair
	// Queues are placed in the order of their exchanges, so that few arrows cross.
	bySource := func(a, b api.Binding) int { return cmp.Compare(a.Source, b.Source) }
	for _, b := range slices.SortedStableFunc(slices.Values(out.Bindings), bySource) {
		p := pair{from: l.exchange(b.Source)}
		if p.from != nil && b.TargetType == "queue" {
			p.to = l.queue(b.Target)
		} else if p.from != nil {
			p.to = l.exchange(b.Target)
		}
		if p.to == nil {
			l.LeftOut++
			continue
		}
		if keys[p] == nil {
			pairs = append(pairs, p)
		}
		keys[p] = append(keys[p], b.Key)
	}
	dead := l.deadLetters()
	if len(l.Boxes) == 0 {
		return nil
	}
	l.spread()
	arrivals := map[*box]int{}
	for _, p := range pairs {
		l.connect(p.from, p.to, "binding", strings.Join(slices.DeleteFunc(keys[p], func(key string) bool { return key == "" }), ", "), arrivals[p.to])
		arrivals[p.to]++
	}
	for _, p := range dead {
		l.connect(p[0], p[1], "dead", "", 0)
	}
	return &l.drawing
}

type layout struct {
	drawing
	of                *Queues
	exchanges, queues map[string]*box
}

// place adds a box to a column. It returns nil if the column is full.
func (l *layout) place(column map[string]*box, b *box) *box {
	if len(column) == maxBoxes {
		return nil
	}
	b.Y, b.Label = len(column), shorten(b.Name) // a row number; spread converts it to pixels
	column[b.Name], l.Boxes = b, append(l.Boxes, b)
	return b
}

func (l *layout) exchange(name string) *box {
	if b := l.exchanges[name]; b != nil {
		return b
	}
	b := &box{X: exchangeX, Class: "exchange", Name: name, Below: "exchange", Link: link("exchange", "vhost", l.of.VHost, "exchange", name)}
	if i := slices.IndexFunc(l.of.Exchanges, func(x Exchange) bool { return x.Name == name }); i >= 0 {
		b.Below = l.of.Exchanges[i].Type + " exchange"
	}
	return l.place(l.exchanges, b)
}

func (l *layout) queue(name string) *box {
	if b := l.queues[name]; b != nil {
		return b
	}
	b := &box{X: queueX, Class: "queue", Name: name, Below: "stream", Link: link("queue", "vhost", l.of.VHost, "queue", name)}
	if i := slices.IndexFunc(l.of.Queues, func(q QueueRow) bool { return q.Name == name }); i >= 0 && l.of.Queues[i].Ready != nil {
		q := l.of.Queues[i]
		b.Below = fmt.Sprintf("%s ready · %s unacked", countText(float64(*q.Ready)), countText(float64(orZero(q.Held))))
	}
	return l.place(l.queues, b)
}

// deadLetters pairs each queue that dead-letters messages with its target, which is an exchange or a queue.
func (l *layout) deadLetters() (pairs [][2]*box) {
	for _, q := range l.of.Queues {
		exchange, key, ok := q.deadLetters()
		var to *box
		switch {
		case ok && exchange != "":
			to = l.exchange(exchange)
		case ok && key != q.Name && slices.ContainsFunc(l.of.Queues, func(q QueueRow) bool { return q.Name == key }):
			to = l.queue(key)
		}
		if to != nil && l.queue(q.Name) != nil {
			pairs = append(pairs, [2]*box{l.queue(q.Name), to})
		}
	}
	return pairs
}

// spread gives both columns the same height.
func (l *layout) spread() {
	l.Height = rowHeight * max(len(l.exchanges), len(l.queues))
	for _, column := range []map[string]*box{l.exchanges, l.queues} {
		for _, b := range column {
			b.Y = (2*b.Y+1)*l.Height/(2*len(column)) - boxHeight/2
		}
	}
}

// connect draws an arrow between two boxes. The argument `earlier` is the number of labeled arrows that already point
// at the target. Only the first two labels are drawn, because no more fit.
func (l *layout) connect(from, to *box, class, label string, earlier int) {
	a := arrow{Class: class, Title: from.Name + " → " + to.Name}
	y1, y2 := from.Y+boxHeight/2, to.Y+boxHeight/2
	const middle = (exchangeX + boxWidth + queueX) / 2
	curve := func(x1, bend, x2 int) string {
		return fmt.Sprintf("M%d %dC%d %d %d %d %d %d", x1, y1, bend, y1, bend, y2, x2, y2)
	}
	switch {
	case from.X < to.X:
		a.Path = curve(exchangeX+boxWidth, middle-40, queueX-2)
		if earlier < 2 {
			a.Label, a.LabelX, a.LabelY = shorten(label), queueX-16, y2-7+22*earlier
		}
	case from.X > to.X:
		y1, y2 = y1+16, y2+16
		a.Path = curve(queueX, middle, exchangeX+boxWidth+2)
	case from.X == exchangeX:
		a.Path = curve(exchangeX, 0, exchangeX-2)
	default:
		a.Path = curve(queueX+boxWidth, drawingWidth, queueX+boxWidth+2)
	}
	if label != "" {
		a.Title += ": " + label
	}
	l.Arrows = append(l.Arrows, a)
}

func shorten(name string) string {
	if runes := []rune(name); len(runes) > labelRunes {
		return string(runes[:labelRunes-1]) + "…"
	}
	return name
}

package plan

import (
	"math"
	"slices"
)

// A change gives a few distinct partitions other brokers at once, so that their effects on the counts cancel out.
type change []assignment

type assignment struct {
	part    int
	brokers []int // preferred leader first
}

// maxPartners limits the partitions with which one partition may trade places, within its topic and outside it.
const maxPartners = 100

// partners returns an evenly spaced sample of the partitions. It does not depend on the measurements.
func (t *trafficState) partners(i int, among []int) (sample []int) {
	stride := (len(among) + maxPartners - 1) / maxPartners
	for k := 0; k*stride < len(among); k++ {
		// The offset varies, because replicas are often assigned in a cycle whose length divides the stride.
		if j := among[min(k*stride+(i+k)%stride, len(among)-1)]; j != i && t.isFree(j) {
			sample = append(sample, j)
		}
	}
	return sample
}

// eachChange calls try with the changes that take traffic of partition i off brokers that are too busy.
func (t *trafficState) eachChange(i int, by standard, try func(change)) {
	p := &t.parts[i]
	burdened := t.burdened(p, by)
	if burdened == nil || p.Fixed {
		return
	}
	partners := t.partners(i, t.free)
	t.eachHandover(i, partners, try)
	if p.spread != nil {
		siblings := t.partners(i, p.spread.parts)
		t.eachHandover(i, siblings, try)
		partners = slices.DeleteFunc(partners, func(j int) bool { return t.parts[j].spread == p.spread })
		partners = append(siblings, partners...)
	}
	for _, from := range burdened {
		for _, to := range t.open {
			if to == from {
				continue
			}
			away := t.swapped(i, from, to)
			try(change{away})
			for _, j := range partners {
				if slices.Contains(t.parts[j].now, to) {
					try(change{away, t.swapped(j, from, to)})
				}
			}
		}
	}
	for _, j := range partners {
		if other := &t.parts[j]; len(other.now) == len(p.now) {
			try(change{{i, slices.Clone(other.now)}, {j, slices.Clone(p.now)}})
		}
	}
}

// eachHandover calls try with the changes in which a follower takes over partition i, and a chain of quiet partners
// passes a leadership back. They copy nothing.
func (t *trafficState) eachHandover(i int, partners []int, try func(change)) {
	quietest := map[[2]int]int{} // by leader and follower
	for _, j := range partners {
		for _, follower := range t.parts[j].now[1:] {
			pair := [2]int{t.parts[j].now[0], follower}
			if k, ok := quietest[pair]; !ok || t.traffic(j) < t.traffic(k) {
				quietest[pair] = j
			}
		}
	}
	linked := func(from, to int) int {
		if j, ok := quietest[[2]int{from, to}]; ok {
			return j
		}
		return -1
	}
	leader := t.parts[i].now[0]
	for _, follower := range t.parts[i].now[1:] {
		c := change{t.swapped(i, leader, follower)}
		path := route(follower, t.open, linked, func(b int) bool { return b == leader })
		for k := 1; k < len(path); k++ {
			c = append(c, t.swapped(linked(path[k-1], path[k]), path[k-1], path[k]))
		}
		try(c)
	}
}

// swapped returns the assignment in which two brokers have exchanged their roles for a partition.
func (t *trafficState) swapped(i, a, b int) assignment {
	brokers := slices.Clone(t.parts[i].now)
	for k, broker := range brokers {
		switch broker {
		case a:
			brokers[k] = b
		case b:
			brokers[k] = a
		}
	}
	return assignment{i, brokers}
}

// effect is what a change adds to one broker.
type effect struct {
	broker, replicas, leads int
	bytes, copied           int64 // copied is what arrives from other brokers
	receives                bool  // a replica arrives, which may be empty
	rates                   rates
	turnover                rates // what arrives plus what leaves
}

// effectsOf returns the effects of a change, which are valid until the next call.
func (t *trafficState) effectsOf(c change) []effect {
	t.effects = t.effects[:0]
	for _, a := range c {
		p := &t.parts[a.part]
		for position, b := range p.now {
			t.addEffect(p, b, position, slices.Index(a.brokers, b))
		}
		for position, b := range a.brokers {
			if !slices.Contains(p.now, b) {
				t.addEffect(p, b, -1, position)
			}
		}
	}
	return t.effects
}

// addEffect records that a broker changes its position in a partition's list. Without a replica, its position is -1.
func (t *trafficState) addEffect(p *part, b, from, to int) {
	if from == to {
		return
	}
	k := slices.IndexFunc(t.effects, func(e effect) bool { return e.broker == b })
	if k < 0 {
		k = len(t.effects)
		t.effects = append(t.effects, effect{broker: b})
	}
	e := &t.effects[k]
	var difference rates
	count := func(position, sign int) {
		if position == 0 {
			e.leads += sign
		}
		if position >= 0 {
			e.replicas += sign
			e.bytes += int64(sign) * p.Bytes
			difference.add(p.ratesAt(position), float64(sign)*t.brokers[b].rateScale)
		}
	}
	count(from, -1)
	count(to, 1)
	if from < 0 && !slices.Contains(p.origin, b) {
		e.copied += p.Bytes
		e.receives = true
	}
	for kind, rate := range difference {
		e.rates[kind] += rate
		e.turnover[kind] += math.Abs(rate)
	}
}

// keepsBalance reports whether a change preserves the results of the other steps of Make.
func (t *trafficState) keepsBalance(c change) bool {
	total := t.openBytes()
	for _, e := range t.effectsOf(c) {
		if b := &t.brokers[e.broker]; e.receives && !b.Disk.After(b.incoming).Fits(e.copied) {
			return false
		}
		was, slack := t.surplus(e.broker, total)
		if is := was + e.bytes; max(is, -is) > max(was, -was, slack) {
			return false
		}
	}
	if !t.keepsCounts(c, t.ofAll, t.leads) {
		return false
	}
	for _, a := range c {
		p, moved := &t.parts[a.part], &part{now: a.brokers}
		if slices.ContainsFunc(a.brokers, func(b int) bool { return t.inRack(moved, t.brokers[b].rack) > p.cap }) {
			return false
		}
		if p.spread == nil {
			continue
		}
		own := slices.DeleteFunc(slices.Clone(c), func(o assignment) bool { return t.parts[o.part].spread != p.spread })
		if !t.keepsCounts(own, t.ofTopic(p.spread), p.spread.leads) {
			return false
		}
	}
	return true
}

// keepsCounts reports whether a change raises neither the costs of the replicas, nor the sum of the squared leaders.
func (t *trafficState) keepsCounts(c change, cost price, leads []int) bool {
	ofReplicas, ofLeads := 0, 0
	for _, e := range t.effectsOf(c) {
		for added := range e.replicas {
			ofReplicas += cost(e.broker, added)
		}
		for removed := range -e.replicas {
			ofReplicas -= cost(e.broker, -1-removed)
		}
		ofLeads += e.leads * (2*leads[e.broker] + e.leads)
	}
	return ofReplicas <= 0 && ofLeads <= 0
}

// apply makes a change, and returns the function that undoes it.
func (t *trafficState) apply(c change) (undo func()) {
	back, reasons := make(change, len(c)), make([][]Reason, len(c))
	for k, a := range c {
		back[k], reasons[k] = assignment{a.part, slices.Clone(t.parts[a.part].now)}, t.parts[a.part].why
	}
	t.assign(c)
	return func() {
		t.assign(back)
		for k, a := range back {
			t.parts[a.part].why = reasons[k]
		}
	}
}

func (t *trafficState) assign(c change) {
	for _, e := range t.effectsOf(c) {
		t.rates[e.broker].add(e.rates, 1)
		t.leads[e.broker] += e.leads
	}
	for _, a := range c {
		p := &t.parts[a.part]
		if p.spread != nil {
			p.spread.leads[p.now[0]]--
			p.spread.leads[a.brokers[0]]++
		}
		for _, to := range a.brokers {
			if !slices.Contains(p.now, to) {
				k := slices.IndexFunc(p.now, func(b int) bool { return !slices.Contains(a.brokers, b) })
				t.move(a.part, p.now[k], to, Traffic)
			}
		}
		p.now, p.why = slices.Clone(a.brokers), append(p.why, Traffic)
	}
}

package plan

import (
	"cmp"
	"slices"
)

const (
	// slackRate is the excess over the mean, in bytes per second, that never justifies a move.
	slackRate = 32 << 10
	// maxBusy, maxSweeps and maxRounds bound the search in a large cluster.
	maxBusy, maxSweeps, maxRounds = 2000, 30, 8
)

// rates holds the two kinds of traffic that are balanced, in bytes per second. See Rates.
type rates [2]float64

const (
	clientRate = iota
	writeRate
)

// ratesAt returns the traffic of the replica at a position in the partition's list.
func (p *part) ratesAt(position int) rates {
	r := rates{writeRate: float64(p.Written)}
	if position == 0 {
		r[clientRate] = float64(p.Written + p.Read)
	}
	return r
}

func (r *rates) add(o rates, sign float64) {
	for kind := range r {
		r[kind] += sign * o[kind]
	}
}

// trafficState is the state of a search for changes that balance the traffic.
type trafficState struct {
	*state
	rates       []rates // by broker, multiplied by its rateScale
	leads       []int   // by broker
	meanRate    rates
	allowed     rates // by how much a broker may exceed meanRate
	free, busy  []int // the partitions that may change, and the busiest of them in descending order
	typicalSize float64
	effects     []effect // reused by effectsOf
}

// A standard says which changes are worth making.
type standard struct {
	excess float64 // a change must relieve a broker that has used up more than this fraction of the tolerance
	noise  float64 // it must still help if every measurement is wrong by this fraction
}

func (s *state) newTrafficState() *trafficState {
	t := &trafficState{state: s, rates: make([]rates, len(s.brokers)), leads: make([]int, len(s.brokers))}
	for i := range s.parts {
		p := &s.parts[i]
		for position, b := range p.now {
			t.rates[b].add(p.ratesAt(position), s.brokers[b].rateScale)
			if position == 0 {
				t.leads[b]++
			}
		}
		t.typicalSize += float64(p.Bytes+1) / float64(len(s.parts))
		if s.isFree(i) {
			t.free = append(t.free, i)
		}
	}
	t.busy = slices.DeleteFunc(slices.Clone(t.free), func(i int) bool { return t.traffic(i) == 0 })
	slices.SortStableFunc(t.busy, func(i, j int) int { return cmp.Compare(t.traffic(j), t.traffic(i)) })
	t.busy = t.busy[:min(len(t.busy), maxBusy)]
	for _, b := range s.open {
		t.meanRate.add(t.rates[b], 1/(s.brokers[b].rateScale*float64(len(s.open))))
	}
	for kind, mean := range t.meanRate {
		t.allowed[kind] = max(s.Tolerance*mean, slackRate)
	}
	return t
}

func (s *state) traffic(i int) int64 { return s.parts[i].Written + s.parts[i].Read }

// isFree reports whether a partition may move, and has all its replicas on available brokers.
func (s *state) isFree(i int) bool {
	p := &s.parts[i]
	return !p.Fixed && len(p.now) > 0 && !slices.ContainsFunc(p.now, func(b int) bool { return !s.brokers[b].open })
}

// excess returns the fraction of the tolerance that a broker with this rate uses up.
func (t *trafficState) excess(kind int, rate float64) float64 {
	return max(0, rate-t.meanRate[kind]) / t.allowed[kind]
}

// evenTraffic relieves the busiest brokers, and reports whether the result is worth its moves.
//
// Two measurements never agree, so the search needs a stronger reason to begin than to continue. The next plan then
// finds no reason to begin. For the same purpose, a plan that is moving partitions anyway always searches.
func (s *state) evenTraffic(moving bool) bool {
	toBegin, toContinue := standard{1, s.Tolerance / 4}, standard{0.5, s.Tolerance / 40}
	before := s.newTrafficState()
	if !moving && before.worstExcess() <= toBegin.excess {
		return false
	}
	clearCase := slices.ContainsFunc(before.busy, func(i int) bool { return before.bestChange(i, toBegin) != nil })
	for round := 0; round < maxRounds && s.newTrafficState().search(toContinue); round++ {
		// A change can make a move of an earlier step possible, which must not be left to the next plan.
		for i := range s.parts {
			s.parts[i].home = slices.Clone(s.parts[i].now)
		}
		s.evenCounts()
	}
	after := s.newTrafficState()
	// A search that depends on small changes or detours may succeed by luck, so it must achieve much more.
	solved := after.worstExcess() <= 1 && after.squaredExcess() < before.squaredExcess()/2
	return moving || solved || (clearCase && after.improvesOn(before, toBegin.noise))
}

func (t *trafficState) excessOf(b int) float64 {
	return max(t.excess(clientRate, t.rates[b][clientRate]), t.excess(writeRate, t.rates[b][writeRate]))
}

func (t *trafficState) worstExcess() (worst float64) {
	for _, b := range t.open {
		worst = max(worst, t.excessOf(b))
	}
	return worst
}

func (t *trafficState) tooBusy() []int32 {
	return t.ids(slices.DeleteFunc(slices.Clone(t.open), func(b int) bool { return t.excessOf(b) <= 1 }))
}

// search makes changes until none meets the standard, and reports whether there were any.
func (t *trafficState) search(by standard) (changed bool) {
	changed = len(t.descend(t.busy, by)) > 0
	for t.detour(by) {
		changed = true
	}
	return changed
}

// descend makes the best change of each partition, until none has one. It returns the steps that undo the changes.
func (t *trafficState) descend(parts []int, by standard) (undo []func()) {
	for sweep, made := 0, -1; made < len(undo) && sweep < maxSweeps; sweep++ {
		made = len(undo)
		for _, i := range parts {
			if c := t.bestChange(i, by); c != nil {
				undo = append(undo, t.apply(c))
			}
		}
	}
	return undo
}

// improvesOn reports whether an excessive rate has come within the tolerance, or has fallen by more than the noise. It
// compares the brokers by rank, because passing an excess to another broker is no improvement.
func (t *trafficState) improvesOn(before *trafficState, noise float64) bool {
	for kind := range t.meanRate {
		now := t.ranked(kind)
		for rank, was := range before.ranked(kind) {
			if t.excess(kind, was) > 1 && (t.excess(kind, now[rank]) <= 1 || now[rank] < was*(1-noise)) {
				return true
			}
		}
	}
	return false
}

func (t *trafficState) ranked(kind int) (sorted []float64) {
	for _, b := range t.open {
		sorted = append(sorted, t.rates[b][kind])
	}
	slices.Sort(sorted)
	return sorted
}

// bestChange returns the change of a partition that gains the most for its cost, or nil.
func (t *trafficState) bestChange(i int, by standard) (best change) {
	most := 0.0
	t.eachChange(i, by, func(c change) {
		gain, relieves := t.gain(c, by)
		if value := gain / t.cost(c); relieves && value > most && t.keepsBalance(c) {
			best, most = c, value
		}
	})
	return best
}

// burdened returns the brokers that the loss of a partition would relieve.
func (t *trafficState) burdened(p *part, by standard) (brokers []int) {
	for position, b := range p.now {
		r := p.ratesAt(position)
		if t.relieves(b, clientRate, r[clientRate], by) || t.relieves(b, writeRate, r[writeRate], by) {
			brokers = append(brokers, b)
		}
	}
	return brokers
}

// relieves reports whether a broker is too busy, and would notice the loss of a rate. It would not if the same loss
// from each of its replicas added up to less than the noise.
func (t *trafficState) relieves(b, kind int, rate float64, by standard) bool {
	now := t.rates[b][kind]
	return t.excess(kind, now) > by.excess && rate*float64(t.brokers[b].load) > by.noise*now
}

// gain returns by how much a change lowers the sum of the squared excesses, if the noise is at its least favorable.
func (t *trafficState) gain(c change, by standard) (gain float64, relieves bool) {
	for _, e := range t.effectsOf(c) {
		for kind, rate := range t.rates[e.broker] {
			difference := e.rates[kind] + by.noise*e.turnover[kind]
			if difference < 0 {
				rate *= 1 - by.noise
			} else {
				rate *= 1 + by.noise
			}
			was, is := t.excess(kind, rate), t.excess(kind, rate+difference)
			gain += was*was - is*is
			relieves = relieves || t.relieves(e.broker, kind, -difference, by)
		}
	}
	return gain, relieves
}

// cost prefers changes of leadership to copies, and small copies to large ones.
func (t *trafficState) cost(c change) float64 {
	cost := 0.5
	for _, a := range c {
		p := &t.parts[a.part]
		for _, b := range a.brokers {
			if !slices.Contains(p.now, b) && !slices.Contains(p.origin, b) {
				cost += 1 + float64(p.Bytes)/t.typicalSize
			}
		}
	}
	return cost
}

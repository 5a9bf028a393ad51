//go:build integration

package bystander

import (
	"math/rand/v2"
	"slices"
	"testing"
)

const (
	roundsPerSeed = 2
	// seedsPerDeck consecutive seeds share one shuffled deck of all troubles and outages.
	seedsPerDeck = 4
)

// deal returns the mixes of a seed.
func deal(seed uint64) []Mix {
	rng := rand.New(rand.NewPCG(seed/seedsPerDeck, 0))
	mixes := make([]Mix, seedsPerDeck*roundsPerSeed)

	// Deal the troubles that need an outage first, so that each mix gets one of them.
	deck := shuffled(rng, Troubles)
	needsOutage := func(t *Trouble) bool { return t.NeedsOutage }
	others := slices.DeleteFunc(slices.Clone(deck), needsOutage)
	stranded := slices.DeleteFunc(deck, func(t *Trouble) bool { return !needsOutage(t) })
	for i, t := range slices.Concat(stranded, others) {
		mix := &mixes[i%len(mixes)]
		mix.Troubles = append(mix.Troubles, t)
	}

	// Fill the mixes up with any other troubles, so that every pair can meet.
	outages := shuffled(rng, Outages)
	for i := range mixes {
		mix := &mixes[i]
		mix.Outage = outages[i%len(outages)]
		for _, t := range shuffled(rng, Troubles) {
			if len(mix.Troubles) < 4 && !slices.Contains(mix.Troubles, t) {
				mix.Troubles = append(mix.Troubles, t)
			}
		}
	}
	return mixes[seed%seedsPerDeck*roundsPerSeed:][:roundsPerSeed]
}

func shuffled[T any](rng *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	rng.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func TestEachDeckHasEveryTroubleAndOutage(t *testing.T) {
	for first := uint64(0); first < 100; first += seedsPerDeck {
		troubles, outages := map[*Trouble]bool{}, map[Outage]bool{}
		for seed := first; seed < first+seedsPerDeck; seed++ {
			for _, mix := range deal(seed) {
				for _, trouble := range mix.Troubles {
					troubles[trouble] = true
				}
				if mix.NeedsOutage() {
					outages[mix.Outage] = true
				}
			}
		}

		if len(troubles) != len(Troubles) || len(outages) != len(Outages) {
			t.Errorf("the deck of seed %d has %d troubles and %d outages, want all %d and %d",
				first, len(troubles), len(outages), len(Troubles), len(Outages))
		}
	}
}

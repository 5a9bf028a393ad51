package memory

import "testing"

// flood lets new owners of a team take requests of one size until one is refused, and returns their bytes.
func flood(p *Pool, team string, size int64) (taken int64) {
	for p.NewOwnerIn(team).TryAcquire(size) {
		taken += size
	}
	return taken
}

func TestTeamGainsNothingFromMoreOwners(t *testing.T) {
	const limit = 64 << 20
	for _, size := range []int64{Small, 1 << 20} {
		p := NewPool(limit)
		kept := p.NewOwnerIn("flood") // keeps the team's count alive
		if taken := flood(p, "flood", size); taken > limit*3/4+size {
			t.Errorf("many owners with requests of %d bytes took %d, want at most three quarters of %d",
				size, taken, limit)
		}
		if kept.TryAcquire(size) {
			t.Errorf("a further owner of the full team got %d bytes", size)
		}
		for _, other := range []string{"bystander", ""} {
			if !p.NewOwnerIn(other).TryAcquire(1 << 20) {
				t.Errorf("an owner of team %q was refused beside requests of %d bytes", other, size)
			}
		}
	}
}

func TestTopicsCountAgainstTheirTeam(t *testing.T) {
	b := NewBudget(1 << 30)
	b.SetTeams(func(topic [16]byte) string { return string(rune('a' + topic[0])) })
	p := &b.Publishes
	first, second, foreign := p.OwnerOf([16]byte{0, 1}), p.OwnerOf([16]byte{0, 2}), p.OwnerOf([16]byte{1})

	bytes := p.Limit() * 4 / 5
	first.Add(bytes)
	if second.Admits(1<<20) || !foreign.Admits(1<<20) {
		t.Errorf("beside a full team, its own topic is admitted: %v, and another team's: %v; want false and true",
			second.Admits(1<<20), foreign.Admits(1<<20))
	}

	first.Release(bytes)
	if held := second.team.bytes(); held != 0 {
		t.Errorf("the team holds %d bytes after the release, want 0", held)
	}
}

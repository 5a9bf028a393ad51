package sweep

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
)

// Line is the sweep of one condition, while all others keep their values.
type Line struct {
	Along Condition
	// Beside is the second condition of a pair, which has the value At instead of its base value. Its name is empty if
	// Along is swept singly.
	Beside Condition
	At     float64
}

func (l Line) String() string {
	if l.Beside.Name == "" {
		return l.Along.Name
	}
	return l.Along.Name + " with " + l.Beside.Name + " " + l.Beside.format(l.At)
}

// Singles returns a line for each of the load's conditions.
func (l Load) Singles() []Line {
	var lines []Line
	for _, c := range l.Conditions {
		lines = append(lines, Line{Along: c})
	}
	return lines
}

// Pairs returns every line on which a second condition is at another rung than its base value. Their order depends
// only on the seed and on the load, so a run of a single load repeats that load's part of a complete run.
func (l Load) Pairs(seed uint64) []Line {
	var lines []Line
	for _, along := range l.Conditions {
		for _, beside := range l.Conditions {
			for _, at := range beside.Ladder {
				if beside.Name != along.Name && at != beside.Base {
					lines = append(lines, Line{Along: along, Beside: beside, At: at})
				}
			}
		}
	}

	// The name gives loads with the same conditions different orders.
	name := fnv.New64a()
	_, _ = name.Write([]byte(l.Name))
	random := rand.New(rand.NewPCG(seed, name.Sum64()))
	random.Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
	return lines
}

// Among returns the lines that vary only the named conditions. Without names, it returns all lines.
func Among(lines []Line, names []string) []Line {
	if len(names) == 0 {
		return lines
	}
	return slices.DeleteFunc(slices.Clone(lines), func(l Line) bool {
		isPair := l.Beside.Name != ""
		return !slices.Contains(names, l.Along.Name) || (isPair && !slices.Contains(names, l.Beside.Name))
	})
}

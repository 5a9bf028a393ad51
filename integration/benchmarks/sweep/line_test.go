package sweep

import (
	"fmt"
	"testing"
)

func TestTheSeedDecidesTheOrderOfPairs(t *testing.T) {
	load := synthetic(nil)
	first, again, other := fmt.Sprint(load.Pairs(1)), fmt.Sprint(load.Pairs(1)), fmt.Sprint(load.Pairs(2))
	if first != again {
		t.Errorf("one seed gave %s and then %s, want the same order", first, again)
	}
	if first == other {
		t.Errorf("two seeds gave %s, want different orders", first)
	}
}

func TestAmongSelectsBothConditionsOfAPair(t *testing.T) {
	load, names := synthetic(nil), []string{"loss", "broker"}
	if got, want := fmt.Sprint(Among(load.Singles(), names)), "[loss broker]"; got != want {
		t.Errorf("single conditions: got %s, want %s", got, want)
	}
	if got := Among(load.Pairs(1), names); len(got) != 3 {
		t.Errorf("pairs: got %s, want the loss at the other broker, and the broker at two rungs of the loss", got)
	}
}

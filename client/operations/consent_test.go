package operations

import "testing"

func scopeOf(id string, messages int64) (s Scope) {
	s.Depends(id)
	s.Deletes("jobs", messages)
	return s
}

func TestConsentCoversNoMoreThanItsPreview(t *testing.T) {
	for what, c := range map[string]struct {
		shown, now Scope
		want       bool
	}{
		"the same":            {scopeOf("a", 10), scopeOf("a", 10), true},
		"fewer messages":      {scopeOf("a", 10), scopeOf("a", 3), true},
		"more messages":       {scopeOf("a", 10), scopeOf("a", 11), false},
		"another object":      {scopeOf("a", 10), scopeOf("b", 0), false},
		"a lost count":        {scopeOf("a", 10), scopeOf("a", Unknown), false},
		"an accepted unknown": {scopeOf("a", Unknown), scopeOf("a", 500), true},
	} {
		if got := Ask(c.shown).Covers(c.now); got != c.want {
			t.Errorf("the consent covers %s: %t, want %t", what, got, c.want)
		}
	}
}

func TestBusyQueueCanBeConfirmedAtTheThirdQuestion(t *testing.T) {
	second := Ask(scopeOf("a", 1)).AskAgain(scopeOf("a", 2))
	if second.Covers(scopeOf("a", 3)) {
		t.Error("the second question covers later messages, want it to be exact")
	}
	third := second.AskAgain(scopeOf("a", 3))
	if !third.Open() || !third.Covers(scopeOf("a", 4)) || third.Covers(scopeOf("b", 0)) {
		t.Error("the third question must be open, and cover later messages of the same queue only")
	}
	if third.AskAgain(scopeOf("b", 0)).Open() {
		t.Error("the first question about another queue is open, want it to be exact")
	}
}

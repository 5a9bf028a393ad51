package textfile

import "testing"

func TestOnlyLoneSurrogatesAreRefused(t *testing.T) {
	for json, valid := range map[string]bool{
		`"a\n\u00e9\ufffd"`: true, `"\ud83d\ude00"`: true, `"\\ud83d"`: true,
		`"\ud83d"`: false, `"\ude00\ud83d"`: false, `"\\\ud83d\n"`: false, `["\ud83d\ude00","\uDE00"]`: false,
	} {
		if err := CheckSurrogates([]byte(json)); (err == nil) != valid {
			t.Errorf("checking %s returns %v, want valid=%v", json, err, valid)
		}
	}
}

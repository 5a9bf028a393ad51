package rpc

import "testing"

func TestPollsOfAllVersionsAreRead(t *testing.T) {
	sent := Poll{Incarnation: 1, Feed: 2, Number: 3, Window: 4, AnswerBytes: 5}
	request := sent.Encode()
	for omitted, want := range []Poll{
		{1, 2, 3, 4, 5, true},
		{1, 2, 3, 4, MinAnswerBytes, true},
		{1, 2, 3, WindowBytes, MinAnswerBytes, false},
	} {
		if got, err := ReadPoll(request[:len(request)-omitted]); err != nil || got != want {
			t.Errorf("without %d fields: %+v, %v", omitted, got, err)
		}
	}
	for size := range len(request) - 2 {
		if _, err := ReadPoll(request[:size]); err == nil {
			t.Errorf("a poll of %d bytes is accepted", size)
		}
	}
}

func TestPollCannotAskForMoreThanTheLimits(t *testing.T) {
	got, err := ReadPoll(Poll{Window: 1 << 30, AnswerBytes: 1 << 30}.Encode())
	if err != nil || got.Window != MaxWindowBytes || got.AnswerBytes != MaxAnswerBytes {
		t.Errorf("a poll for 1 GiB is read as %+v with the error %v, want the limits", got, err)
	}
}

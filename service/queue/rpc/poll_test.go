package rpc

import "testing"

func TestOnlyAWholePollIsRead(t *testing.T) {
	sent := Poll{Incarnation: 1, Feed: 2, Number: 3, Window: 4, AnswerBytes: 5}
	request := sent.Encode()
	if got, err := ReadPoll(request); err != nil || got != sent {
		t.Errorf("the poll is read as %+v with the error %v, want %+v", got, err, sent)
	}
	for size := range len(request) {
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

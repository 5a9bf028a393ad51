package meta

import (
	"reflect"
	"testing"
)

func TestAdvanceCredentials(t *testing.T) {
	img := atLevel(t, ClosedLevel)
	send := AdvanceCredentials{To: CredentialPlan{Generation: 1, Step: StepSend, Key: "a"}}
	for _, b := range img.Brokers {
		send.Ready = append(send.Ready, b.Incarnation)
	}
	if got, err := DecodeCommand(EncodeCommand(send)); err != nil || !reflect.DeepEqual(got, send) {
		t.Errorf("decoding the command: %+v, %v, want %+v", got, err, send)
	}
	sending := applied(t, img, send)
	if got, err := DecodeImage(EncodeImage(sending)); err != nil || got.Credentials != send.To {
		t.Errorf("decoding the image: %v, want the plan %+v", err, send.To)
	}

	rival := send
	rival.To.Key = "b"
	earlier := CredentialPlan{Generation: 1, Step: StepDistribute}
	for name, c := range map[string]struct {
		img     *Image
		command AdvanceCredentials
	}{
		"below the level":            {atLevel(t, ClosedLevel-1), send},
		"a broker was not asked":     {img, AdvanceCredentials{To: send.To}},
		"another driver came before": {sending, rival},
		"a step back":                {sending, AdvanceCredentials{From: send.To, To: earlier}},
	} {
		if _, _, err := Apply(c.img, c.img.Version+1, c.command); err == nil {
			t.Errorf("%s: the command is applied, want a refusal", name)
		}
	}
}

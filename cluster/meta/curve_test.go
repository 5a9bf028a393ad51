package meta

import (
	"bytes"
	"encoding/hex"
	"slices"
	"strings"
	"testing"
)

func TestCurveSecretIsSetOnceAndStaysInTheCluster(t *testing.T) {
	first, second := strings.Repeat("a", 32), strings.Repeat("b", 32)
	decoded, err := DecodeCommand(EncodeCommand(InitCurveSecret{first}))
	if err != nil {
		t.Fatal(err)
	}
	img := applied(t, applied(t, atLevel(t, ClosedLevel), decoded), InitCurveSecret{second})
	if secret, _ := img.CurveSecret(); string(secret[:]) != first {
		t.Errorf("after two proposals, the secret is %q, want the first", secret)
	}

	copies := EncodeImage(img.WithoutOwnSecrets())
	for _, c := range slices.Concat(img.Definitions(NewImage(), "")...) {
		copies = append(copies, EncodeCommand(c)...)
	}
	stored := []byte(hex.EncodeToString([]byte(first)))
	if !bytes.Contains(EncodeImage(img), stored) || bytes.Contains(copies, stored) {
		t.Error("the secret must be in the snapshot, but neither in the image of a backup nor in the definitions")
	}
}

func TestRestoreDoesNotReviveARemovedCurveKey(t *testing.T) {
	key := CurveKey{User: "ann", Key: "key"}
	live := applied(t, atLevel(t, ClosedLevel), SetUsers{Secret: "x", Changes: []UserChange{
		{Name: key.User, Mechanism: ScramSHA256, Credential: sha256Credential("s")},
	}})
	backup := applied(t, live, SetParameters{[]Parameter{key.Parameter(true)}})

	for target, want := range map[*Image]bool{live: false, atLevel(t, ClosedLevel): true} {
		for _, c := range slices.Concat(backup.Definitions(target, "")...) {
			target = applied(t, target, c)
		}
		if got := target.HasCurveKey(key); got != want {
			t.Errorf("the key exists after the restore: %v, want %v, which holds only for a new user", got, want)
		}
	}
}

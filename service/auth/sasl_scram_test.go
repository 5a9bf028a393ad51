package auth

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/persistent"
)

// librdkafka 2.0.2 repeats its nonce in the last message. These are its messages to a server whose nonce and salt were the same.
func TestScramOfLibrdkafka(t *testing.T) {
	const nonce = "mmHmjZcE3_mE?N=uJ;]lt]o7-{F[62xQ"
	salt, err := base64.StdEncoding.DecodeString("HQ9H8dk9YPyLmCOMYNOxcA==")
	if err != nil {
		t.Fatal(err)
	}
	last := "c=biws,r=" + nonce + nonce + "P13WkRuDhkRlHpeBmjFq9oM+otOxNyoV,p=MJ1RuGp7CGWnllLFMIVIvEz/e4G/2jugPoUtIziGAA0="
	for message, want := range map[string]error{
		last:                                     nil,
		strings.Replace(last, "p=MJ", "p=MK", 1): errWrongPassword,
		strings.Replace(last, "oV,p=", "oW,p=", 1):   errMalformed, // another nonce
		strings.Replace(last, "c=biws", "c=eSws", 1): errMalformed, // another header
		strings.Replace(last, "AA0=", "AA0", 1):      errMalformed,
		"":                                           errMalformed, ",p=": errMalformed, "c=biws,p=AAAA": errMalformed,
	} {
		users := &meta.Users{ByName: persistent.MapOf(map[string]meta.User{
			"alice": {meta.ScramSHA256: credentialOf(meta.ScramSHA256, "right", string(salt), 4096)},
		})}
		talk := newScramExchange(meta.ScramSHA256, users, func() string { return "P13WkRuDhkRlHpeBmjFq9oM+otOxNyoV" })
		if _, done, err := talk.step("n,,n=alice,r=" + nonce); done || err != nil {
			t.Fatal(done, err)
		}
		if _, done, err := talk.step(message); !errors.Is(err, want) || done != (want == nil) {
			t.Errorf("%q: %v, %v, want %v", message, done, err, want)
		}
	}
}

// An independent client implementation agrees with the server, including on the server signature and escaped names.
func TestScramAgreesWithItsClient(t *testing.T) {
	for mechanism, hash := range hashes {
		for _, name := range []string{"alice", "a=b,c", "Zoë"} {
			users := &meta.Users{ByName: persistent.MapOf(map[string]meta.User{
				name: {mechanism: NewCredential(mechanism, "päss,=")},
			})}
			client, err := hash.NewClientUnprepped(name, "päss,=", "")
			if err != nil {
				t.Fatal(err)
			}
			talk, theirs := newScramExchange(mechanism, users, nil), client.NewConversation()
			answer, done := "", false
			for !theirs.Done() {
				message, err := theirs.Step(answer)
				if err != nil {
					t.Fatal(err)
				}
				if theirs.Done() {
					break
				}
				if answer, done, err = talk.step(message); err != nil {
					t.Fatal(err)
				}
			}
			if !done || !theirs.Valid() || talk.first.Username() != name {
				t.Errorf("%s %s: %v, %v", MechanismName(mechanism), name, done, theirs.Valid())
			}
		}
	}
}

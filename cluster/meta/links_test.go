package meta

import (
	"bytes"
	"strings"
	"testing"
)

var testShovel = ParameterKey{Component: ShovelComponent, VHost: DefaultVHost, Name: "a shovel"}

func shovelState(value, version string) *LinkState {
	return &LinkState{
		Digest: LinkDigest(value), Version: version, Start: version, Owner: []byte("{}"), User: "ann",
		Passwords: map[string]string{"amqp://app@old:5672": "the-password"},
	}
}

// withShovel returns an image with a shovel that the user ann owns.
func withShovel(t *testing.T) *Image {
	img := applied(t, atLevel(t, LinksLevel), SetUsers{Secret: "x", Changes: []UserChange{
		{Name: "ann", Mechanism: ScramSHA256, Credential: sha256Credential("s")},
	}})
	changes := append([]Parameter{{testShovel, "1"}}, shovelState("1", "v1").Parameters(testShovel)...)
	return applied(t, img, SetParameters{changes})
}

func TestLinkStateStaysInItsCluster(t *testing.T) {
	img := withShovel(t)
	stored := img.WithoutOwnSecrets()
	if !bytes.Contains(EncodeImage(img), []byte("the-password")) ||
		bytes.Contains(EncodeImage(stored), []byte("the-password")) {
		t.Error("the password must be in the snapshot, but not in the image of a backup")
	}
	if state, _ := stored.Parameters.LinkState(testShovel); state != nil || stored.Parameters.Get(testShovel) == "" {
		t.Errorf("a backup has the state %+v, want only the definition", state)
	}
}

func TestLinkLosesItsOwnerWithTheUser(t *testing.T) {
	img := withShovel(t)
	if _, owned := img.Parameters.LinkState(testShovel); !owned {
		t.Fatal("a new shovel has no owner")
	}

	// A new user of the same name is somebody else.
	img = applied(t, img, SetUsers{Changes: []UserChange{{Name: "ann", Mechanism: ScramSHA256}}})
	img = applied(t, img, SetUsers{Secret: "x", Changes: []UserChange{
		{Name: "ann", Mechanism: ScramSHA256, Credential: sha256Credential("t")},
	}})
	if state, owned := img.Parameters.LinkState(testShovel); owned || len(state.Passwords) != 1 {
		t.Errorf("after the deletion of its owner, the shovel has %+v, and owned is %v", state, owned)
	}
}

func TestLinkStateBelongsToOneDefinition(t *testing.T) {
	img := applied(t, withShovel(t), SetParameters{[]Parameter{ShovelProgress(testShovel, "v1", 7)}})
	if left, known := img.Parameters.ShovelLeft(testShovel); left != 7 || !known {
		t.Fatalf("the shovel has %d messages left, want 7", left)
	}

	// A mirror replaces only the definition. A late pause of the old one must not give it the old owner.
	replaced := applied(t, img, SetParameters{[]Parameter{{testShovel, "2"}}})
	if all := replaced.Parameters.All(); len(all) != 1 {
		t.Errorf("a replaced definition leaves %v, want only itself", all)
	}
	late := SetParameters{shovelState("1", "v1").Parameters(testShovel)}
	_, _, err := Apply(replaced, replaced.Version+1, late)
	if err == nil || !strings.Contains(err.Error(), "meanwhile") {
		t.Errorf("the state of the old definition gets %v, want a refusal", err)
	}
}

func TestOnlyThePresentShovelCanFinish(t *testing.T) {
	img := applied(t, withShovel(t), SetParameters{[]Parameter{ShovelProgress(testShovel, "v0", 0)}})
	if !img.Parameters.HasLinks() {
		t.Fatal("an earlier shovel of the same name has deleted this one")
	}
	img = applied(t, img, SetParameters{[]Parameter{ShovelProgress(testShovel, "v1", 0)}})
	if img.Parameters != nil {
		t.Errorf("a finished shovel leaves %v", img.Parameters.All())
	}
}

func TestPolicyForFederation(t *testing.T) {
	for definition, says := range map[string]string{
		`{"federation-upstream": "a", "federation-upstream-set": "all"}`: "both",
		`{"federation-upstream-pattern": "("}`:                           "regular expression",
		`{"federation-upstream": 1}`:                                     "a text",
	} {
		p := QueuePolicy{ApplyTo: "all", Definition: definition}
		if err := p.Check(); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%s gets %v, want %q", definition, err, says)
		}
	}

	p := QueuePolicy{ApplyTo: "all", Definition: `{"federation-upstream": "a"}`}
	if p.Check() != nil || p.CheckLevel(atLevel(t, LinksLevel)) != nil ||
		p.CheckLevel(atLevel(t, LinksLevel-1)) == nil {
		t.Errorf("%s must be valid exactly from level %d on", p.Definition, LinksLevel)
	}
}

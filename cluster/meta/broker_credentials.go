package meta

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// kindAdvanceCredentials needs ClosedLevel.
const kindAdvanceCredentials kind = 90

// maxFingerprint limits the length of CredentialPlan.Key.
const maxFingerprint = 64

// CredentialStep is a step in introducing a generation of broker credentials. Brokers that are one step apart can
// communicate.
type CredentialStep uint8

const (
	// StepDistribute gives the new credential to every broker, which then accepts it from others.
	StepDistribute CredentialStep = iota + 1
	// StepSend makes every broker present it.
	StepSend
	// StepRequire makes every broker refuse plaintext and all earlier credentials.
	StepRequire
)

// CredentialPlan says which credential the brokers of a cluster use with each other. It contains no secret, because
// backups contain the image. The zero value means that the cluster has not agreed on a credential.
type CredentialPlan struct {
	Generation uint64         `json:"generation"`
	Step       CredentialStep `json:"step"`
	// Key is the fingerprint of the credential that brokers present. During StepDistribute, that is still the previous
	// generation's, or none.
	Key string `json:"key"`
}

// After reports whether p is a later step than other.
func (p CredentialPlan) After(other CredentialPlan) bool {
	return p.Generation > other.Generation || (p.Generation == other.Generation && p.Step > other.Step)
}

// AdvanceCredentials replaces the cluster's CredentialPlan, unless another command has done so first.
type AdvanceCredentials struct {
	From, To CredentialPlan
	// Ready lists the disks (incarnations) of the brokers that have completed the step From. Except at the start of a
	// generation, it must include every registered broker.
	Ready []uint64
}

func (AdvanceCredentials) kind() kind { return kindAdvanceCredentials }

func (c AdvanceCredentials) encode(w *writer) {
	w.credentialPlan(c.From)
	w.credentialPlan(c.To)
	w.uvarint(uint64(len(c.Ready)))
	for _, incarnation := range c.Ready {
		w.uvarint(incarnation)
	}
}

func (r *reader) advanceCredentials() AdvanceCredentials {
	return AdvanceCredentials{From: r.credentialPlan(), To: r.credentialPlan(), Ready: readList(r, 1, r.uvarint)}
}

func (c AdvanceCredentials) apply(e *edit) (any, error) {
	img := e.img
	if err := img.NeedsLevel(ClosedLevel, "Broker credentials"); err != nil {
		return nil, err
	}
	if !c.To.valid() || !c.To.After(c.From) {
		return nil, refuse(kerr.InvalidRequest, "this is not a later step of the brokers' credentials")
	}
	if img.Credentials != c.From {
		return nil, refuse(kerr.InvalidRequest, "the brokers' credentials have changed meanwhile; try again")
	}

	// A broker that has registered since the others were asked would be locked out.
	for _, b := range img.Brokers {
		if c.To.Step != StepDistribute && !slices.Contains(c.Ready, b.Incarnation) {
			return nil, refuse(kerr.InvalidRequest, "a broker is not ready for the next step of the credentials")
		}
	}
	img.Credentials = c.To
	return nil, nil
}

func (p CredentialPlan) valid() bool {
	return p.Generation > 0 && p.Step >= StepDistribute && p.Step <= StepRequire && len(p.Key) <= maxFingerprint
}

// credentialPlan writes the generation, the step and the fingerprint.
func (w *writer) credentialPlan(p CredentialPlan) {
	w.uvarint(p.Generation)
	w.byte(byte(p.Step))
	w.string(p.Key)
}

func (r *reader) credentialPlan() CredentialPlan {
	return CredentialPlan{Generation: r.uvarint(), Step: CredentialStep(r.Byte()), Key: r.string()}
}

func writeCredentials(w *writer, img *Image) {
	if img.Credentials != (CredentialPlan{}) {
		w.credentialPlan(img.Credentials)
	}
}

func readCredentials(r *reader, img *Image) {
	img.Credentials = r.credentialPlan()
	if !img.Credentials.valid() {
		r.fail("broker credentials")
	}
}

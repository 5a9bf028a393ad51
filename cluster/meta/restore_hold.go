package meta

import (
	"github.com/balsa-broker/balsa/config"
)

// RestoreParameter is the component of the runtime parameters that describe the last restore. Their names begin with
// its ID.
const RestoreParameter = "restore"

// PendingOffsetsKey names the parameter that exists until a restore has committed its groups' offsets.
func PendingOffsetsKey(restore string) ParameterKey {
	return ParameterKey{Component: RestoreParameter, Name: restore + "/offsets"}
}

// AwaitsOffsets reports whether the running restore may still commit offsets for a topic. Only the restore of a whole
// cluster changes an offset that is already committed.
func (i *Image) AwaitsOffsets(topic string, committed bool) bool {
	r := i.Restore
	if !r.Running() || i.Parameters.Get(PendingOffsetsKey(r.ID)) == "" {
		return false
	}
	t := i.Topic(topic)
	restored := r.Topic == topic || (t != nil && r.Created(t.ID))
	return r.Topic == "" || (restored && !committed)
}

// Hold returns the kind of the topic's config.RestoreHold. t may be nil.
func (t *Topic) Hold() string {
	if t == nil {
		return config.HoldNone
	}
	kind, _ := config.HoldOf(t.Configs)
	return kind
}

// OnHold reports whether the topic's restored records are protected. t may be nil.
func (t *Topic) OnHold() bool { return t.Hold() != config.HoldNone }

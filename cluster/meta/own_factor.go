package meta

import (
	"slices"
	"strconv"
)

// A topic that was restored with fewer replicas than its owner had chosen grows like one with Topic.DefaultFactor, but
// to its own factor. A runtime parameter has that factor until the growth ends. It needs KeptLevel.

const ownFactorComponent = "own-factor"

func ownFactorKey(topic TopicID) ParameterKey {
	return ParameterKey{Component: ownFactorComponent, Name: topic.String()}
}

// OwnFactorParameter returns the parameter that lets a topic with DefaultFactor grow to the given factor.
func OwnFactorParameter(topic TopicID, factor int) Parameter {
	return Parameter{ParameterKey: ownFactorKey(topic), Value: strconv.Itoa(factor)}
}

// OwnFactor returns the replication factor to which a topic grows back, or 0 if it has no such factor.
func (i *Image) OwnFactor(t *Topic) int {
	if !t.DefaultFactor || !i.hasOwnFactors() {
		return 0
	}
	factor, _ := strconv.Atoi(i.Parameters.Get(ownFactorKey(t.ID))) // 0 if it is not set
	return min(max(factor, 0), HardMaxReplicas)
}

func (i *Image) hasOwnFactors() bool {
	return i.Parameters != nil && i.Parameters.ownFactors > 0 && i.Feature(FeatureBalsa) >= KeptLevel
}

// growsBackWith reports whether a topic has its own factor once a partition gets the given number of replicas.
func (i *Image) growsBackWith(t *Topic, partition int32, replicas int) bool {
	factor := i.OwnFactor(t)
	lacks := func(p Partition) bool { return p.ID != partition && len(p.Replicas) < factor }
	return factor > 0 && replicas >= factor && !slices.ContainsFunc(t.Partitions, lacks)
}

// forgetOwnFactor deletes the parameter of a topic that no longer grows.
func (e *edit) forgetOwnFactor(t *Topic) {
	if e.img.OwnFactor(t) > 0 {
		next := e.img.Parameters.fork()
		next.set(Parameter{ParameterKey: ownFactorKey(t.ID)})
		e.img.Parameters = next.orNil()
	}
}

package storemaint

import (
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/wire"
)

// The calls between the services of two brokers.
var (
	methodStatus  = calls.Method[struct{}, statusResponse]{Kind: wire.KindRemoteStatus, Envelope: calls.Plain}
	methodCheck   = calls.Method[checkRequest, checkResponse]{Kind: wire.KindRemoteCheck, Envelope: calls.Plain}
	methodObjects = calls.Method[[]partitionID, objectsResponse]{Kind: wire.KindRemoteObjects, Envelope: calls.Plain}
)

package rocketmq

import (
	"maps"

	wire "github.com/balsa-broker/balsa/protocol/rocketmq"
)

// Requests returns the names of all requests that the server supports.
func Requests() map[wire.Code]string {
	all := maps.Clone(coreHandlers)
	maps.Copy(all, featureHandlers)
	maps.Copy(all, monitoringHandlers)
	names := map[wire.Code]string{}
	for code, h := range all {
		names[code] = h.name
	}
	return names
}

package cli

import (
	"github.com/balsa-broker/balsa/internal/words"
	"github.com/balsa-broker/balsa/operations"
)

// Short names for what nearly every command uses of the packages that it shares with the console.

type adminClient = operations.Client

var (
	brokerError = operations.BrokerError
	groupError  = operations.GroupError
	apiPath     = operations.APIPath
	plural      = words.Plural
	bytesText   = words.Bytes
)

func joinInts[T int | int32 | int64](ids []T) string { return words.Ints(ids) }

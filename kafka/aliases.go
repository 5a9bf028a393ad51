package kafka

import "github.com/balsa-broker/balsa/api"

// Temporary names for package cli, until it uses package api.

type NodeInfo = api.NodeInfo

const AnyBroker = api.AnyHost

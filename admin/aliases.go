package admin

import "github.com/balsa-broker/balsa/api"

// Temporary names for package cli, until it uses package api.

type ACL = api.ACL

const AcceptHeader = api.AcceptHeader

const AuthorizerDryRun = api.AuthorizerDryRun

const AuthorizerOff = api.AuthorizerOff

type BrokerAction = api.BrokerAction

const BrokerHeader = api.BrokerHeader

type BrokerStatus = api.BrokerStatus

const CancelDecommission = api.CancelDecommission

type ClusterStatus = api.ClusterStatus

const Decommission = api.Decommission

var DescribeACL = api.DescribeACL

type Explanation = api.Explanation

var ParseOperation = api.ParseOperation

const ProtocolAMQP = api.ProtocolAMQP

const ProtocolKafka = api.ProtocolKafka

const RebuildHeader = api.RebuildHeader

const Undrain = api.Undrain

const Look = api.Inspect

var Word = api.EnumName

const Drain = api.Drain

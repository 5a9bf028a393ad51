package api

import "github.com/balsa-broker/balsa/cluster"

// Temporary: these declarations move here, and then this package imports neither cluster nor queue.

type BrokerState = cluster.BrokerState

const StateActive = cluster.StateActive

const StateDraining = cluster.StateDraining

const StateDrained = cluster.StateDrained

const StateDecommissioning = cluster.StateDecommissioning

const StateDecommissioned = cluster.StateDecommissioned

type Security = cluster.Security

const SecurityPlain = cluster.SecurityPlain

const SecurityAccept = cluster.SecurityAccept

const SecuritySend = cluster.SecuritySend

const SecurityRequire = cluster.SecurityRequire

const SecurityUnknown = cluster.SecurityUnknown

type ReplicaFailure = cluster.ReplicaFailure

type RecoveryLoss = cluster.RecoveryLoss

type RecoveryPlan = cluster.RecoveryPlan

type RecoveryReplica = cluster.RecoveryReplica

type Rebuild = cluster.Rebuild

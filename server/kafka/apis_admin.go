package kafka

import "github.com/balsa-broker/balsa/protocol"

// adminAPIs are the administrative APIs, each in a file of its own. Versions come from protocol.Versions.
var adminAPIs = []apiHandler{
	{key: protocol.CreateTopics, handle: typed(handleCreateTopics)},
	{key: protocol.DeleteTopics, handle: typed(handleDeleteTopics)},
	{key: protocol.CreatePartitions, handle: typed(handleCreatePartitions)},
	{key: protocol.DescribeACLs, handle: typed(handleDescribeACLs)},
	{key: protocol.CreateACLs, handle: refusable(handleCreateACLs), maxBytes: 8 << 20}, // fits all ACLs
	{key: protocol.DeleteACLs, handle: refusable(handleDeleteACLs)},
	{key: protocol.DescribeConfigs, handle: typed(handleDescribeConfigs)},
	{key: protocol.AlterConfigs, handle: typed(handleAlterConfigs), maxBytes: 2 << 20},
	{key: protocol.IncrementalAlterConfigs, handle: typed(handleIncrementalAlterConfigs), maxBytes: 2 << 20},
	{key: protocol.DescribeClientQuotas, handle: typed(handleDescribeClientQuotas)},
	{key: protocol.AlterClientQuotas, handle: refusable(handleAlterClientQuotas)},
	{key: protocol.DescribeUserSCRAM, handle: typed(handleDescribeUserScramCredentials)},
	{key: protocol.AlterUserSCRAM, handle: refusable(handleAlterUserScramCredentials)},
	{key: protocol.DescribeQuorum, handle: typed(handleDescribeQuorum)},
	{key: protocol.UnregisterBroker, handle: typed(handleUnregisterBroker)},
	{key: protocol.UpdateFeatures, handle: typed(handleUpdateFeatures)},
	{key: protocol.DescribeCluster, handle: withOperations(handleDescribeCluster), maxBytes: 4 << 20}, // tunnels schemas
	{key: protocol.DescribeLogDirs, handle: typed(handleDescribeLogDirs)},
	{key: protocol.AlterReassignments, handle: refusable(handleAlterPartitionReassignments), maxBytes: 8 << 20},
	{key: protocol.ListReassignments, handle: typed(handleListPartitionReassignments), maxBytes: 4 << 20},
	{key: protocol.ElectLeaders, handle: refusable(handleElectLeaders)},
	{key: protocol.ListConfigResources, handle: typed(handleListConfigResources)},
	{key: protocol.AlterReplicaLogDirs, handle: typed(handleAlterReplicaLogDirs)},
	{key: protocol.CreateDelegationToken, handle: handleDelegationToken},
	{key: protocol.RenewDelegationToken, handle: handleDelegationToken},
	{key: protocol.ExpireDelegationToken, handle: handleDelegationToken},
	{key: protocol.DescribeDelegationToken, handle: handleDelegationToken},
}

package harness

// LatestBaseline is the newest compatibility baseline (docs/upgrade.md).
const LatestBaseline = "2321b9d4"

// StoreBaselines lists the compatibility baselines that have mirrors, backups and tiered topics. The mirrors of the
// first one neither store what they lack, nor hand over their definitions in a reversal, and its restored clusters
// leave no claims in the store.
var StoreBaselines = []string{"df48c05c", "2a235658", LatestBaseline}

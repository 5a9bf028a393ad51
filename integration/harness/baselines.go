package harness

// StoreBaselines lists the compatibility baselines that have mirrors, backups and tiered topics. The mirrors of the
// first one neither store what they lack, nor hand over their definitions in a reversal, and its restored clusters
// leave no claims in the store.
var StoreBaselines = []string{"df48c05c", "2a235658", "2321b9d4", "496b4d79"}

// LatestBaseline is the newest compatibility baseline (docs/upgrade.md), and the only one from which a rolling upgrade
// is tested. To add one, append it to StoreBaselines.
var LatestBaseline = StoreBaselines[len(StoreBaselines)-1]

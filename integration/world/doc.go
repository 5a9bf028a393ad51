// Package world has the model test of everything that copies data: mirrors, backups and tiered topics. The tests have
// the build tag integration. `make integration` runs a few seeds, and `make model-tests` runs many.
package world

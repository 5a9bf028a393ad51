package wire

// KindUsage reports the use of virtual hosts to the controller, or copies its records. It needs balsa.version 20.
const KindUsage Kind = 115

package jsontree

import (
	"cmp"
	"math/big"
	"strconv"
	"strings"
)

// Decimal is the exact number Digits × 10^Exponent. No operation expands the exponent, so 1e999999999 is cheap.
type Decimal struct {
	Negative bool
	Digits   string // without leading zeros, and empty for zero
	Exponent int64
}

// ParseDecimal converts a valid JSON number, and keeps its trailing zeros. The exponent saturates at 60 bits.
func ParseDecimal(number string) (d Decimal) {
	if i := strings.IndexAny(number, "eE"); i >= 0 {
		d.Exponent, _ = strconv.ParseInt(number[i+1:], 10, 60) // returns the nearest value if out of range
		number = number[:i]
	}
	whole, fraction, _ := strings.Cut(number, ".")
	d.Digits = strings.TrimLeft(whole+fraction, "-0")
	d.Negative = number[0] == '-' && d.Digits != ""
	d.Exponent -= int64(len(fraction))
	return d
}

// Decimal returns a number without trailing zeros, so that equal numbers have equal results. v must be a number.
func (v Value) Decimal() Decimal {
	d := ParseDecimal(v.Raw())
	digits := strings.TrimRight(d.Digits, "0")
	if digits == "" {
		return Decimal{}
	}
	return Decimal{d.Negative, digits, d.Exponent + int64(len(d.Digits)-len(digits))}
}

// Sign returns -1, 0 or 1.
func (d Decimal) Sign() int {
	if d.Negative {
		return -1
	}
	return min(len(d.Digits), 1)
}

// Compare orders two numbers without trailing zeros.
func (d Decimal) Compare(e Decimal) int {
	magnitude := cmp.Compare(d.Exponent+int64(len(d.Digits)), e.Exponent+int64(len(e.Digits)))
	return cmp.Or(cmp.Compare(d.Sign(), e.Sign()), d.Sign()*cmp.Or(magnitude, strings.Compare(d.Digits, e.Digits)))
}

// MultipleOf reports whether d divided by e, which is positive, is an integer. Neither may have trailing zeros.
func (d Decimal) MultipleOf(e Decimal) bool {
	if d.Digits == "" || d.Exponent < e.Exponent {
		return d.Digits == ""
	}
	if e.Digits == "1" {
		return true
	}
	// A number with n digits has fewer than 4n factors of 2 or 5, so more zeros make no difference.
	zeros := min(d.Exponent-e.Exponent, 4*int64(len(e.Digits)))
	var a, b big.Int
	a.SetString(d.Digits+strings.Repeat("0", int(zeros)), 10)
	b.SetString(e.Digits, 10)
	return a.Rem(&a, &b).Sign() == 0
}

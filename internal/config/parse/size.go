// Package parse reads sizes, times and names in the notations of LVM, virsh and virtlvm. It does no I/O.
package parse

import (
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"

	"virtlvm/internal/api"
)

const (
	sector  = 512
	mib     = 1 << 20
	maxSize = 1 << 62
)

// Amount is a size together with the way it was written.
type Amount struct {
	Bytes    int64 // always positive
	Sign     int   // +1 or -1 after an explicit sign, otherwise 0
	Unitless bool  // bytes to virsh and virtlvm, but MiB to LVM
	Decimal  bool  // a unit such as GB: a power of 1000 to virsh and virtlvm, but of 1024 to LVM
}

var (
	// LVM prefixes a size that it has rounded up with "<", and uses the locale's decimal separator.
	sizePattern = regexp.MustCompile(`^([+-]?) ?<?(\d+[.,]?\d*|[.,]\d+) ?([a-z]*)(?: \((\d+) (bytes|extents)\))?$`)
	unitPattern = regexp.MustCompile(`^([kmgtpe])(|i|ib|b)$`)
	thousands   = regexp.MustCompile(`^[1-9]\d{0,2},\d{3}$`)
)

// Size reads a size such as 20G, "1.00 GiB", <1,50g, 2048s, 5GB or 4194304. A size that is not a whole
// number of bytes, such as 1.1G, is rounded up to a sector.
func Size(text string) (Amount, error) {
	m := sizePattern.FindStringSubmatch(strings.ToLower(api.OneLine(text)))
	if m == nil {
		return Amount{}, fmt.Errorf("invalid size %q; specify a number and a unit, such as 20G or 512MiB", text)
	}
	number, suffix := m[2], m[3]
	if m[5] == "bytes" {
		number, suffix = m[4], m[5]
	}
	unit, ok := sizeUnit(suffix)
	if !ok {
		return Amount{}, fmt.Errorf("invalid size %q: unknown unit; use B, s, K, M, G, T, P or E, or a form such as GiB or GB", text)
	}
	value, err := decimal(number)
	if err != nil {
		return Amount{}, fmt.Errorf("invalid size %q: %w", text, err)
	}
	value.Mul(value, big.NewRat(unit, 1))
	switch {
	case value.Sign() == 0:
		return Amount{}, fmt.Errorf("invalid size %q: it must be greater than zero", text)
	case value.Cmp(big.NewRat(maxSize, 1)) >= 0:
		return Amount{}, fmt.Errorf("invalid size %q: it must be less than 4 EiB", text)
	case !value.IsInt() && unit == 1:
		return Amount{}, fmt.Errorf("invalid size %q: not a whole number of bytes; specify a unit such as M or G", text)
	}
	a := Amount{Bytes: floor(value), Sign: map[string]int{"+": 1, "-": -1}[m[1]], Unitless: suffix == "", Decimal: unit%1000 == 0}
	if !value.IsInt() {
		a.Bytes = (a.Bytes/sector + 1) * sector
	}
	return a, nil
}

// sizeUnit follows libvirt's virScaleInteger, and adds LVM's sectors.
func sizeUnit(suffix string) (int64, bool) {
	switch suffix {
	case "", "b", "byte", "bytes":
		return 1, true
	case "s", "se", "sector", "sectors":
		return sector, true
	}
	m := unitPattern.FindStringSubmatch(suffix)
	if m == nil {
		return 0, false
	}
	base, unit := int64(1024), int64(1)
	if m[2] == "b" {
		base = 1000
	}
	for range strings.Index("kmgtpe", m[1]) + 1 {
		unit *= base
	}
	return unit, true
}

// Rate reads a transfer rate such as 200, 1G or "120.00 MiB/s" and rounds it down to MiB per second,
// which is also the default unit. 0 means unlimited.
func Rate(text string) (int64, error) {
	size := strings.TrimSuffix(api.OneLine(text), "/s")
	if n, err := strconv.ParseInt(size, 0, 64); err == nil && n >= 0 {
		return n, nil
	}
	if _, err := decimal(size); err == nil {
		size += "M"
	}
	a, err := Size(size)
	if err != nil || a.Sign < 0 || a.Bytes < mib {
		return 0, fmt.Errorf("invalid rate %q; specify at least 1 MiB per second, such as 200, 200M or 1GiB/s", text)
	}
	return a.Bytes / mib, nil
}

// decimal reads a number with a decimal point or comma.
func decimal(number string) (*big.Rat, error) {
	pointed := strings.Replace(number, ",", ".", 1)
	if thousands.MatchString(number) {
		return nil, fmt.Errorf("the comma is ambiguous; write %s or %s", strings.Replace(number, ",", "", 1), pointed)
	}
	value, ok := new(big.Rat).SetString(pointed)
	if !ok {
		return nil, fmt.Errorf("%q is not a number", number)
	}
	return value, nil
}

func floor(r *big.Rat) int64 { return new(big.Int).Quo(r.Num(), r.Denom()).Int64() }

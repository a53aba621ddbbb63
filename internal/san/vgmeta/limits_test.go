package vgmeta

import (
	"strings"
	"testing"

	"virtlvm/internal/base/limit/limittest"
)

func TestMetadataPastALimitIsRefusedCheaply(t *testing.T) {
	for limit, text := range map[string]string{
		"500000 sections":           strings.Repeat("a{}", 5_000_000),
		"10000000 names and values": "a=[" + strings.Repeat("0 ", 11_000_000) + "]",
	} {
		limittest.Refuses(t, limit, func() error {
			_, err := Parse(text)
			return err
		})
	}
}

func FuzzMetadata(f *testing.F) {
	f.Add(`contents = "Text Format Volume Group" vg { id = "a" seqno = 1 physical_volumes { pv0 { status = ["A", "B"] } } } # end`)
	f.Fuzz(func(t *testing.T, text string) { limittest.Linear(t, len(text), func() { _, _ = Parse(text) }) })
}

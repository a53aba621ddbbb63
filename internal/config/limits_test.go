package config

import (
	"strings"
	"testing"

	"virtlvm/internal/base/limit/limittest"
)

func TestFilePastTheLimitIsRefusedCheaply(t *testing.T) {
	for _, text := range []string{"a = [" + strings.Repeat("0,", 400_000) + "]", strings.Repeat("a.", 400_000) + "a = 1"} {
		limittest.Refuses(t, "5000 keys and values", func() error {
			_, err := Parse("virtlvm.toml", []byte(text))
			return err
		})
	}
}

func FuzzCost(f *testing.F) {
	f.Add([]byte("[volumes]\nsnapshot_dirs = [\"/srv\"]\n[vg.a]\nb = {c = 1}\n"))
	f.Fuzz(func(t *testing.T, text []byte) {
		limittest.Linear(t, len(text), func() { _, _ = Parse("virtlvm.toml", text) })
	})
}

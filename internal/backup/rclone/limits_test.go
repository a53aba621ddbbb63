package rclone

import (
	"fmt"
	"strings"
	"testing"

	"virtlvm/internal/base/limit/limittest"
)

func TestConfigPastTheLimitIsRefusedCheaply(t *testing.T) {
	var text strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&text, "[%d]\ntype=a\n", i)
	}
	limittest.Refuses(t, "500 remotes", func() error {
		_, err := ParseConfig(text.String())
		return err
	})
}

func FuzzConfig(f *testing.F) {
	f.Add("[a]\ntype = alias\nremote = b:x\n\n[b]\ntype = crypt\nremote = a:\n")
	f.Fuzz(func(t *testing.T, text string) { limittest.Linear(t, len(text), func() { _, _ = ParseConfig(text) }) })
}

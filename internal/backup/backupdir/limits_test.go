package backupdir

import (
	"strings"
	"testing"

	"virtlvm/internal/base/limit/limittest"
)

func TestManifestPastTheLimitIsRefusedCheaply(t *testing.T) {
	data := []byte(`{"disks":[` + strings.Repeat("0,", MaxManifest/2-10) + `0]}`)
	limittest.Refuses(t, "100000 JSON values", func() error {
		_, err := Decode("a", data)
		return err
	})
}

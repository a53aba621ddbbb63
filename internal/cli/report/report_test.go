package report_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"io"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"virtlvm/internal/api"
	"virtlvm/internal/base/diagnostics"
	"virtlvm/internal/cli/report"
)

func TestWrite(t *testing.T) {
	config := t.TempDir() + "/virtlvm.toml"
	require.NoError(t, os.WriteFile(config, []byte("[peers]\n"), 0o600))
	fetch := func(ctx context.Context, q api.ReportRequest) (api.ReportPart, error) {
		switch {
		case q.Host == "down":
			return api.ReportPart{}, errors.New("no route to host")
		case q.Host == "old":
			return api.ReportPart{}, api.NewError(api.KindUnsupported, "too old")
		case q.File == "":
			return api.ReportPart{Files: []string{"virtlvm.toml", "../escape", "other"}}, nil
		}
		return diagnostics.Host{Config: config}.Part(ctx, q.File)
	}
	var out bytes.Buffer
	summary, err := report.Write(t.Context(), &out, "r", []string{"a", "down", "old"}, fetch)
	require.NoError(t, err)
	assert.Equal(t, []string{"a"}, summary.Hosts)
	assert.Len(t, summary.Missing, 4)

	unpacked, err := gzip.NewReader(&out)
	require.NoError(t, err)
	files := map[string]string{}
	for r := tar.NewReader(unpacked); ; {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		require.NoError(t, err)
		text, err := io.ReadAll(r)
		require.NoError(t, err)
		files[header.Name] = string(text)
	}
	assert.Len(t, files, 2)
	assert.Equal(t, "[peers]\n", files["r/a/virtlvm.toml"])
	assert.Regexp(t, "(?s)escape: invalid.*down: no route.*old: too old", files["r/missing.txt"])

	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	_, err = report.Write(cancelled, io.Discard, "r", []string{"a"}, fetch)
	require.ErrorIs(t, err, context.Canceled)
}

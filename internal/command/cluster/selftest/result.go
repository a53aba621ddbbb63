package selftest

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"virtlvm/internal/api"
	"virtlvm/internal/base/atomicfile"
	"virtlvm/internal/command/shared/deps"
)

const resultVersion = 1

// stored is the file with the result of the last self-test.
type stored struct {
	api.SelftestResult
	Key string `json:"key"` // of the command
}

func resultFile(d deps.Deps) string { return d.Dirs.Selftest + ".json" }

func load(d deps.Deps) (s stored, _ error) {
	text, err := os.ReadFile(resultFile(d))
	if errors.Is(err, fs.ErrNotExist) {
		return s, api.Errorf(api.KindNotFound, "no self-test has run on %s; run 'virtlvm selftest'", d.Host)
	}
	if err == nil && (json.Unmarshal(text, &s) != nil || s.Version != resultVersion) {
		return stored{}, fmt.Errorf("cannot read %s: it is damaged or belongs to a newer release; run 'virtlvm selftest' again", resultFile(d))
	}
	return s, err
}

func (s stored) save(d deps.Deps) error {
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return atomicfile.Write(resultFile(d), text, 0o600)
}

// Last answers api.RouteSelftest.
func Last(d deps.Deps) (api.SelftestResult, error) {
	s, err := load(d)
	return s.SelftestResult, err
}

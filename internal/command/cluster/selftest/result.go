package selftest

import (
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/base/jsondoc"
	"virtlvm/internal/base/model"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
)

// stored is the file with the result of the last self-test.
type stored struct {
	api.SelftestResult
	Key string `json:"key"` // of the command
}

func resultFile(d deps.Deps) jsondoc.File[stored] {
	return jsondoc.File[stored]{Path: d.Dirs.Selftest + ".json", Version: model.FileSelftest.Version}
}

func load(d deps.Deps) (stored, error) {
	s, found, err := resultFile(d).Read()
	if errors.Is(err, jsondoc.ErrDamaged) {
		return s, command.WrapError(api.KindOf(err), api.Textf("%v; run %s again", err, api.Advise("virtlvm selftest")), err)
	}
	if err == nil && !found {
		return s, api.Errorf(api.KindNotFound, "no self-test has run on %s; run %s", d.Host, api.Advise("virtlvm selftest"))
	}
	return s, err
}

func (s stored) save(d deps.Deps) error { return resultFile(d).Write(s) }

// Last answers api.RouteSelftest.
func Last(d deps.Deps) (api.SelftestResult, error) {
	s, err := load(d)
	return s.SelftestResult, err
}

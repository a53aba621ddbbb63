package set

import (
	"context"
	"maps"
	"slices"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/refuse"
	"virtlvm/internal/config"
)

// parse checks a request by itself.
func parse(args api.ClusterSetArgs) (plan, error) {
	if len(args.Set)+len(args.Unset)+len(args.Forget) == 0 {
		return plan{}, refuse.BadRequest("no setting is specified; see %s", api.Advise("virtlvm cluster show"))
	}
	p := plan{ClusterSetArgs: api.ClusterSetArgs{Set: map[string]string{}, Forget: args.Forget}}
	for _, name := range slices.Sorted(maps.Keys(args.Set)) {
		setting, err := p.findUnnamed(name)
		if err != nil {
			return plan{}, err
		}
		p.Set[setting.Name], err = setting.Parse(args.Set[name])
		if err != nil {
			return plan{}, refuse.BadRequest("%v", err)
		}
	}
	for _, name := range args.Unset {
		setting, err := p.findUnnamed(name)
		if err != nil {
			return plan{}, err
		}
		p.Unset = append(p.Unset, setting.Name)
	}
	return p, nil
}

// findUnnamed returns a setting that the plan does not change yet.
func (p plan) findUnnamed(name string) (config.Setting, error) {
	setting, err := config.FindSetting(name)
	if err != nil {
		return setting, refuse.BadRequest("%v", err)
	}
	if p.names(setting.Name) {
		return setting, refuse.BadRequest("%s is specified twice", setting.Name)
	}
	return setting, nil
}

// checkVGs refuses a misspelled word, which would be the name of a VG and leave zeroing off.
func (k setter) checkVGs(ctx context.Context, p plan) error {
	for _, vg := range config.Values(p.Set).ZeroedVGs() {
		if _, err := k.Engine.Space(ctx, vg); err != nil {
			return api.Errorf(api.KindOf(err), "%s must be on, off, or a list of volume groups: %v", config.ZeroOnDelete, err)
		}
	}
	return nil
}

func (k setter) checkForgotten(p plan) error {
	for _, host := range p.Forget {
		if host == k.Host {
			return refuse.BadRequest("%s is this host; remove the keys from its virtlvm.toml, and run %s",
				host, api.Advise("systemctl reload virtlvmd"))
		}
		if p.before.Hosts[host] == nil {
			return api.Errorf(api.KindNotFound, "host %q has stored no values; see %s", host, api.Advise("virtlvm cluster show"))
		}
	}
	return nil
}

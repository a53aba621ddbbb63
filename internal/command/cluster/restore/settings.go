package restore

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"virtlvm/internal/backup/backupdir"
	"virtlvm/internal/base/tolerate"
	"virtlvm/internal/cluster/settings"
	"virtlvm/internal/command"
	"virtlvm/internal/config"
)

// latestCluster returns the description of the cluster in the latest backup.
func (h history) latestCluster(all []saved) backupdir.Cluster {
	var latest saved
	for _, g := range all {
		if h.compare(g, latest) > 0 {
			latest = g
		}
	}
	return latest.Cluster
}

// missingSettings returns the settings of a backup that the cluster has not set, with the VGs to which the guests are restored.
func (p *planner) missingSettings(ctx context.Context, inBackup config.Values) config.Values {
	if len(inBackup) == 0 {
		return nil
	}
	present, err := p.Settings.ReadForChange(ctx)
	if err != nil && !p.plan.Lost.Record {
		tolerate.Warn(ctx, "restore the settings of the cluster", err)
		return nil
	}

	missing := config.Values{}
	for _, s := range config.Settings {
		text, isSaved := inBackup[s.Name]
		if !isSaved || present.Values[s.Name] != "" {
			continue
		}
		value, err := s.Parse(text)
		if err != nil {
			tolerate.Warn(ctx, "restore a setting of the cluster", err)
			continue
		}
		missing[s.Name] = value
	}

	if vgs := missing.ZeroedVGs(); len(vgs) > 0 {
		for _, vg := range slices.Clone(vgs) { // a VG that has survived keeps its setting
			vgs = append(vgs, cmp.Or(p.args.VGs[vg], p.args.ToVG, vg))
		}
		missing[config.ZeroOnDelete] = config.FormatZeroing(vgs)
	}
	return missing
}

func explainSettings(d *command.Description, values config.Values) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		d.Change(command.Object{Name: "setting " + name}, "value of the cluster", "", values[name])
	}
}

// addSettings stores the values that nobody has set meanwhile.
func (k restorer) addSettings(ctx context.Context, c command.Command, values config.Values) error {
	if len(values) == 0 {
		return nil
	}
	_, err := k.Settings.Update(ctx, c.Key, func(doc *settings.Document) {
		for name, value := range values {
			doc.Values[name] = cmp.Or(doc.Values[name], value)
		}
	})
	if err != nil {
		return err
	}
	_, missing := k.Settings.Ask(ctx, settings.Query{Read: true})
	missing.Log(ctx, "announce the settings of the cluster") // each host also reads them in its next pass
	return nil
}

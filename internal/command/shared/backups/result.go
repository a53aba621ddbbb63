package backups

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"virtlvm/internal/api"
	"virtlvm/internal/cluster/policy"
	"virtlvm/internal/command"
	"virtlvm/internal/command/shared/deps"
	"virtlvm/internal/command/shared/job/step"
	"virtlvm/internal/command/shared/jobrun"
)

// JobResult decodes the last line of the job's output, if that is a result, and returns why the job failed.
func JobResult(ctx context.Context, k deps.Deps, c command.Command, s command.Status, into any) (failure, _ error) {
	r, err := jobrun.Result(ctx, k.Jobs, c.Key)
	out, _, unread := k.Jobs.Output(c.Key)
	invalid := DecodeLastLine(out, into)
	switch {
	case err != nil || !r.OK():
		return command.ErrorOf(jobrun.FailureReason(k.Jobs, c, r, s.StartErr)), err
	case invalid != nil:
		return errors.New("the output of the job was lost; repeat the command"), unread
	}
	return nil, unread
}

// DecodeLastLine decodes the JSON in the last line of a job's output.
func DecodeLastLine(out string, into any) error {
	out = strings.TrimSpace(out)
	return json.Unmarshal([]byte(out[strings.LastIndexAny(out, "\r\n")+1:]), into)
}

// UpdateStatus changes what 'backup status' shows.
func UpdateStatus(ctx context.Context, k deps.Deps, c command.Command, change func(policy.Document)) {
	if _, err := k.BackupStore().UpdatePolicies(ctx, c.Key, change); err != nil {
		WarnStatus(ctx, err)
	}
}

// WarnStatus warns that 'backup status' lacks the result of the command.
func WarnStatus(ctx context.Context, err error) {
	api.Warn(ctx, api.WarnOther, "", "%s does not show the result: %v", api.Advise("virtlvm backup status"), err)
}

// WarnSalvaged lists what the job of a restore with --allow-damaged could not read intact.
func WarnSalvaged(ctx context.Context, d deps.Deps, key string) {
	var salvaged step.Salvaged
	output, _, unread := d.Jobs.Output(key)
	if err := errors.Join(unread, DecodeLastLine(output, &salvaged)); err != nil {
		api.Warn(ctx, api.WarnOther, "", "it is unknown which parts of the disks are damaged: %v", err)
	}
	api.WarnAll(ctx, api.WarnOther, salvaged.Lost)
	if salvaged.More > 0 {
		api.Warn(ctx, api.WarnOther, "", "further images that are damaged or not verified: %d", salvaged.More)
	}
}

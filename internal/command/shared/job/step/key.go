package step

import (
	"context"
	"errors"

	"virtlvm/internal/api"
	"virtlvm/internal/command/shared/job"
	"virtlvm/internal/disk/hostfile"
	"virtlvm/internal/disk/qemuimg"
)

type withKey struct {
	Secret api.Encryption `json:"secret"`
	Argv   []string       `json:"argv"`
}

// WithKey wraps qemu-img steps so that they get the passphrase of encrypted images from libvirt when they run.
func WithKey(steps []job.Step, secret api.Encryption) (wrapped []job.Step) {
	if secret.Format == "" {
		return steps
	}
	for _, s := range steps {
		s.Argv = commandLine("key", &withKey{secret, qemuimg.WithKeyFile(s.Argv, hostfile.SecretRef)})
		wrapped = append(wrapped, s)
	}
	return wrapped
}

func (s *withKey) run(ctx context.Context, h Host) error {
	if len(s.Argv) == 0 {
		return errors.New("the step names no program")
	}
	key, err := h.Secrets.Passphrase(ctx, s.Secret)
	if err != nil {
		return err
	}
	code, err := h.Files.RunWithSecret(ctx, nil, key, s.Argv, h.Stdout, h.Stderr)
	if code != 0 {
		return exitError(code)
	}
	return err
}

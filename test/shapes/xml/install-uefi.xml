<domain>
  <!-- virt-install with UEFI, which adds a TPM -->
  {{template "osinfo" "http://fedoraproject.org/fedora/40"}}
  <memory unit='MiB'>128</memory>
  <os firmware='efi'><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/></os>
  <features><acpi/><apic/></features>
  <clock offset='utc'>{{template "timers"}}</clock>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none' io='native'/><source dev=''/><target dev='vda' bus='virtio'/>
    </disk>
    <tpm model='tpm-crb'><backend type='emulator' version='2.0'/></tpm>
    {{template "install-devices"}}
  </devices>
</domain>

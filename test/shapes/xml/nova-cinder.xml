<domain>
  <!-- OpenStack, booted from a Cinder volume with 4 KiB sectors, on a Q35 machine without spare ports -->
  {{template "nova" .}}
  <os><type arch='x86_64' machine='q35'>hvm</type><boot dev='hd'/><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='block' device='disk'>
      <driver name='qemu' type='raw' cache='none' io='native' discard='unmap'/><source dev=''/>
      <blockio logical_block_size='512' physical_block_size='4096'/><target dev='sda' bus='scsi'/>
      <iotune><read_iops_sec>3000</read_iops_sec><write_iops_sec>1000</write_iops_sec></iotune><serial>{{.UUID}}</serial>
    </disk>
    <controller type='scsi' index='0' model='virtio-scsi'/>
    {{template "nova-devices" .}}
  </devices>
</domain>

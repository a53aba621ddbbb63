<domain>
  <!-- oVirt, with a thin disk on a block storage domain. It marks every disk with snapshot='no'. -->
  {{template "ovirt" .}}
  <os><type arch='x86_64' machine='pc-q35-7.2'>hvm</type><smbios mode='sysinfo'/></os>
  <devices>
    <disk type='block' device='disk' snapshot='no'>
      <driver name='qemu' type='qcow2' cache='none' error_policy='stop' io='native'/><source dev=''/>
      <target dev='sda' bus='scsi'/><serial>{{.UUID}}</serial><boot order='1'/><alias name='ua-disk1'/>
      <address type='drive' controller='0' bus='0' target='0' unit='0'/>
    </disk>
    <controller type='scsi' index='0' model='virtio-scsi'><driver iothread='1'/><alias name='ua-scsi'/></controller>
    {{template "root-ports" 12}}
    {{template "ovirt-devices" "sdc"}}
  </devices>
</domain>

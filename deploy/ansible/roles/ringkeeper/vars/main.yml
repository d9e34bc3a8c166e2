---
# The configuration of docs/guides/deploy-a-tuned-cluster.md, which explains it.
ringkeeper_base_settings:
  dataDir: /var/lib/ringkeeper
  ensemble.name: "{{ ringkeeper_ensemble_name }}"
  reconfigEnabled: true
  quorumListenOnAllIPs: true
  maxClientCnxns: 1000
  admin.serverPort: 8080
  4lw.commands.whitelist: srvr,ruok,mntr,conf,envi,cons,wchs,hotp,hotc
ringkeeper_all_settings: "{{ ringkeeper_base_settings | combine(ringkeeper_settings) }}"
ringkeeper_directories: "{{ ['dataDir', 'dataLogDir'] | select('in', ringkeeper_all_settings) | map('extract', ringkeeper_all_settings) | list }}"
ringkeeper_config: "{{ lookup('ansible.builtin.template', 'zoo.cfg.j2') }}"
ringkeeper_config_file: /etc/ringkeeper/zoo.cfg
ringkeeper_drop_in: /etc/systemd/system/ringkeeper.service.d/directories.conf
ringkeeper_package_copy: /var/cache/ringkeeper.deb
ringkeeper_uploads: /etc/ringkeeper/uploads
ringkeeper_reload_marker: /run/ringkeeper-reloaded
ringkeeper_restart_marker: /run/ringkeeper-needs-restart

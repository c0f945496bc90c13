# `helm test` asks each server that begins the cluster, by its name, whether it is ready.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "proglog.name" . }}-ready
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  {{- include "proglog.clientPod" . | nindent 2 }}
  containers:
    {{- range $server := until (include "proglog.founders" . | int) }}
    - name: server-{{ $server }}
      args: [health, "{{ include "proglog.name" $ }}-{{ $server }}.{{ include "proglog.domain" $ }}:8401"]
      {{- include "proglog.clientContainer" $ | nindent 6 }}
    {{- end }}

# `helm test` checks that each bootstrap server is reachable by its DNS name and is ready.
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "proglog.name" . }}-ready
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  {{- include "proglog.clientPod" . | nindent 2 }}
  containers:
    {{- range $server := until (include "proglog.founders" . | int) }}
    - name: server-{{ $server }}
      args: [health, "{{ include "proglog.name" $ }}-{{ $server }}.{{ include "proglog.domain" $ }}:8401"]
      {{- include "proglog.clientContainer" $ | nindent 6 }}
    {{- end }}

{{- $name := include "proglog.name" . }}
{{- $domain := include "proglog.domain" . }}
{{- /* The pods that exist both before and after the change. Without API access, assume only the bootstrap servers. */}}
{{- $count := include "proglog.founders" . | int }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $count = min .spec.replicas $.Values.replicas | int }}
{{- end }}
{{- $last := sub .Values.replicas 1 | int }}
{{- if ge $count 3 }}
# Kubernetes starts a rollout by deleting the last pod, regardless of the state of the others. This pre-upgrade and
# pre-rollback hook queries the other servers first, and fails if the cluster cannot tolerate the loss of that pod.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-check
  annotations:
    {{- /* Argo CD renders every sync as an installation, and would run a pre-upgrade hook before the first one too. */}}
    helm.sh/hook: {{ ternary "pre-upgrade,pre-rollback" "pre-rollback" .Release.IsUpgrade }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  {{- include "proglog.clientPod" . | nindent 2 }}
  containers:
    {{- range $server := until (min $count $last | int) }}
    - name: server-{{ $server }}
      args:
        - health
        - http://{{ $name }}-{{ $server }}.{{ $domain }}:8401/readyz?restart={{ $name }}-{{ $last }}.{{ $domain }}:8400
      {{- include "proglog.clientContainer" $ | nindent 6 }}
    {{- end }}
{{- end }}

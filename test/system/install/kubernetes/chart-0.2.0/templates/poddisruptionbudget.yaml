# Lets Kubernetes take away one server at a time, and only when the others are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "proglog.name" . }}
  labels:
    {{- include "proglog.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "proglog.selector" . | nindent 6 }}

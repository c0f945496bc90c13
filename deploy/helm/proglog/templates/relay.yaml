{{- /* The values have defaults here, because they are missing after `helm upgrade --reuse-values` from an older chart. */}}
{{- $relay := .Values.relay | default dict }}
{{- if $relay.secretName }}
{{- $name := include "proglog.name" . }}
{{- $tls := .Values.tls.secretName }}
{{- if and $tls (eq .Values.tls.clientAuth "require") (not $relay.tlsSecretName) }}
{{- fail "tls.clientAuth=require requires relay.tlsSecretName, a Secret with the relay's client certificate" }}
{{- end }}
{{- $servers := list }}
{{- range until (include "proglog.founders" . | int) }}
{{- $servers = append $servers (printf "%s://%s-%d.%s:8400" (empty $tls | ternary "http" "https") $name . (include "proglog.domain" $)) }}
{{- end }}
{{- /* The Service and the disruption budget of the servers must not select these pods. */}}
{{- $selector := dict "app.kubernetes.io/name" "proglog-relay" "app.kubernetes.io/instance" .Release.Name }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-relay
  labels:
    {{- toYaml $selector | nindent 4 }}
spec:
  replicas: {{ hasKey $relay "replicas" | ternary $relay.replicas 2 }}
  selector:
    matchLabels:
      {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- toYaml $selector | nindent 8 }}
      {{- with $relay.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "proglog.clientPod" . | nindent 6 }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- toYaml $selector | nindent 14 }}
      containers:
        - name: relay
          image: {{ include "proglog.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - relay
            - --server={{ join "," $servers }}
            - --probe-listen={{ include "proglog.listenHost" . }}:8410
            {{- if $tls }}
            - --tls-ca=/etc/proglog/ca/ca.crt
            {{- end }}
            {{- if $relay.tlsSecretName }}
            - --client-cert=/etc/proglog/client/tls.crt
            - --client-key=/etc/proglog/client/tls.key
            {{- end }}
            {{- range $relay.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          envFrom:
            - secretRef:
                name: {{ $relay.secretName | quote }}
          ports:
            - name: probes
              containerPort: 8410
          livenessProbe:
            httpGet:
              path: /livez
              port: probes
            timeoutSeconds: 5
            failureThreshold: 6
          # A standby is ready too, so that a rollout can replace the active relay.
          readinessProbe:
            httpGet:
              path: /readyz
              port: probes
            timeoutSeconds: 5
          resources:
            {{- with $relay.resources }}
            {{- toYaml . | nindent 12 }}
            {{- else }}
            requests:
              cpu: 100m
              memory: 256Mi
            limits:
              memory: 512Mi
            {{- end }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          {{- if or $tls $relay.tlsSecretName $relay.extraVolumeMounts }}
          volumeMounts:
            {{- if $tls }}
            - { name: ca, mountPath: /etc/proglog/ca, readOnly: true }
            {{- end }}
            {{- if $relay.tlsSecretName }}
            - { name: client, mountPath: /etc/proglog/client, readOnly: true }
            {{- end }}
            {{- with $relay.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- end }}
      {{- if or $tls $relay.tlsSecretName $relay.extraVolumes }}
      volumes:
        {{- with $tls }}
        # The relay does not get the servers' key.
        - name: ca
          secret:
            secretName: {{ . }}
            items: [{ key: ca.crt, path: ca.crt }]
        {{- end }}
        {{- with $relay.tlsSecretName }}
        - name: client
          secret:
            secretName: {{ . }}
        {{- end }}
        {{- with $relay.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- end }}
{{- end }}

// `npm run site`, in the root of the repository, writes gen/ and src/content/ and then runs Astro.
import { satteri } from "@astrojs/markdown-satteri";
import starlight from "@astrojs/starlight";
import { defineConfig } from "astro/config";
import settings from "./gen/settings.json" with { type: "json" };

const pageScript = {
  name: "page-script",
  hooks: {
    "astro:config:setup": ({ injectScript }) => injectScript("page", 'import "/src/page.js";'),
  },
};

export default defineConfig({
  base: settings.base,
  trailingSlash: "always",
  publicDir: "gen/public",
  outDir: "gen/out",
  // Smart punctuation would turn the hyphens of a flag into a dash.
  markdown: { processor: satteri({ features: { smartPunctuation: false } }) },
  integrations: [
    pageScript,
    starlight({
      title: `proglog ${settings.version}`,
      description: "The manual of proglog, a durable, replicated commit log.",
      sidebar: settings.sidebar,
      // By default, the long reference pages outrank the pages that explain a term.
      pagefind: { ranking: { pageLength: 0.75, termFrequency: 1 } },
      customCss: ["./src/style.css"],
      expressiveCode: {
        defaultProps: {
          frame: "code",
          // Programs wrap in a narrow column. Output and diagrams scroll, which keeps their alignment.
          overridesByLang: { "ts,js,python,go,java,rust,sh": { wrap: true } },
        },
        frames: { extractFileNameFromCode: false },
        shiki: { langAlias: { haproxy: "txt" } },
      },
    }),
  ],
});

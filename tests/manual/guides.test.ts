import { testPages } from "./pages.ts";

testPages("guides");
